package member

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// The ports of tests lie in blocks. A process owns a block while it listens on the first port, so processes that run
// at the same time never use the same ports. test/console/member.mjs does the same.
//
// All ports are below those that systems choose for outgoing connections, which could occupy the port of a member that
// is restarting.
const (
	lowestPort   = 10_000
	portsOfBlock = 200
	blocks       = 110
)

// block is the block from which this process currently takes ports. A claimed block stays claimed until
// the process exits.
var block struct {
	sync.Mutex
	owners []net.Listener // on the first port of each block; the garbage collector would close one without a reference
	first  int
	used   int // the number of ports used, including the first
}

// Address returns a free loopback address that it has not returned before, in this or any other running process.
func Address() (string, error) {
	block.Lock()
	defer block.Unlock()
	for {
		if block.owners == nil || block.used == portsOfBlock {
			if err := nextBlock(); err != nil {
				return "", err
			}
		}
		port := block.first + block.used
		block.used++
		if err := probe(port); !errors.Is(err, syscall.EADDRINUSE) {
			return loopback(port), err
		}
	}
}

// probe binds a socket to the port and closes it. It must not listen: if another goroutine starts a process, the child
// has a copy of every socket until its exec, and the copy of a listening socket occupies the port.
func probe(port int) error {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(fd)
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return err
	}
	return syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
}

// nextBlock claims a free block. The earlier blocks stay claimed, because members may still use their ports.
func nextBlock() error {
	for _, n := range rand.Perm(blocks) {
		first := lowestPort + n*portsOfBlock
		if l, err := net.Listen("tcp", loopback(first)); err == nil {
			block.owners, block.first, block.used = append(block.owners, l), first, 1
			return nil
		}
	}
	return errors.New("no block of ports is free")
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// Listen listens on an Address. The caller closes the listener.
func Listen() (net.Listener, error) {
	address, err := Address()
	if err != nil {
		return nil, err
	}
	return net.Listen("tcp", address)
}

// FreeAddress is Address for tests.
func FreeAddress(t testing.TB) string {
	t.Helper()
	address, err := Address()
	require.NoError(t, err)
	return address
}
