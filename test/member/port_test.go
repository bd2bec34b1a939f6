package member

import (
	"context"
	"net"
	"os/exec"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAddress_IsFreeWhileOtherTestsStartProcesses(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var starters sync.WaitGroup
	defer starters.Wait()
	defer cancel()
	for range 4 {
		starters.Go(func() {
			for ctx.Err() == nil && !t.Failed() {
				assert.NoError(t, exec.Command("true").Run())
			}
		})
	}
	for range 5 * portsOfBlock {
		l, err := net.Listen("tcp", FreeAddress(t))
		require.NoError(t, err)
		require.NoError(t, l.Close())
	}
}

func TestProbe_FindsAListener(t *testing.T) {
	l, err := Listen()
	require.NoError(t, err)
	defer l.Close()
	require.ErrorIs(t, probe(l.Addr().(*net.TCPAddr).Port), syscall.EADDRINUSE)
}
