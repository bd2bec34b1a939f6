package member

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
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
		l, err := listen(block.first + block.used)
		block.used++
		if err == nil {
			return l.Addr().String(), l.Close()
		}
	}
}

// nextBlock claims a free block. The earlier blocks stay claimed, because members may still use their ports.
func nextBlock() error {
	for _, n := range rand.Perm(blocks) {
		first := lowestPort + n*portsOfBlock
		if l, err := listen(first); err == nil {
			block.owners, block.first, block.used = append(block.owners, l), first, 1
			return nil
		}
	}
	return errors.New("no block of ports is free")
}

func listen(port int) (net.Listener, error) {
	return net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
}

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
