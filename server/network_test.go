package server

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"
)

// enterNetwork moves the calling goroutine into a network of its own, which has a loopback
// interface alone. Processes and sockets that the goroutine makes belong to this network, so
// that default ports are free there. The goroutine leaves the network when the test ends.
func enterNetwork(t *testing.T) {
	t.Helper()
	// A locked thread would end with the goroutine. The kernel would then kill the processes that
	// other tests have started on this thread (Pdeathsig).
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	former, err := os.Open("/proc/thread-self/ns/net")
	require.NoError(t, err)
	t.Cleanup(func() { former.Close() })
	leave := func() error { return unix.Setns(int(former.Fd()), unix.CLONE_NEWNET) }
	if err := leave(); err != nil {
		t.Skipf("a change of the network needs root: %v", err)
	}
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("a network of its own needs root: %v", err)
	}
	t.Cleanup(func() { require.NoError(t, leave()) })
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	defer unix.Close(s)
	up, err := unix.NewIfreq("lo")
	require.NoError(t, err)
	up.SetUint16(unix.IFF_UP)
	require.NoError(t, unix.IoctlIfreq(s, unix.SIOCSIFFLAGS, up))
}

// postJSON sends JSON to a member and returns its answer. The connection is made on the calling
// goroutine.
func postJSON(address, path, body string) (string, error) {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return "", err
	}
	defer c.Close()
	req, err := http.NewRequest(http.MethodPost, "http://"+address+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	if err := req.Write(c); err != nil {
		return "", err
	}
	res, err := http.ReadResponse(bufio.NewReader(c), req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	return string(answer), err
}

// serveNames answers DNS queries on 127.0.0.1: name has this address, and other names do not
// exist.
func serveNames(t *testing.T, name string) {
	t.Helper()
	c, err := net.ListenPacket("udp", "127.0.0.1:53")
	require.NoError(t, err)
	done := make(chan struct{})
	t.Cleanup(func() {
		c.Close()
		<-done
	})
	go func() {
		defer close(done)
		b := make([]byte, 1500)
		for {
			n, from, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			var query dnsmessage.Message
			if query.Unpack(b[:n]) != nil || len(query.Questions) != 1 {
				continue
			}
			asked := query.Questions[0]
			answer := dnsmessage.Message{ID: query.ID, Response: true, Questions: query.Questions}
			switch {
			case asked.Name.String() != name+".":
				answer.RCode = dnsmessage.RCodeNameError
			case asked.Type == dnsmessage.TypeA:
				answer.Answers = []dnsmessage.Resource{{
					Header: dnsmessage.ResourceHeader{Name: asked.Name, Class: asked.Class, TTL: 60},
					Body:   &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
				}}
			}
			if packed, err := answer.Pack(); err == nil {
				_, _ = c.WriteTo(packed, from) // the client asks again
			}
		}
	}()
}
