package tracing

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// The host of the collector is gone, and has not reset its connections.
func TestExport_LeavesAConnectionWithoutAnswers(t *testing.T) {
	l, err := member.Listen()
	require.NoError(t, err)
	defer l.Close()
	require.NoError(t, l.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute)))
	e := newExporter(Config{Address: l.Addr().String()})
	for range 2 {
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		done := make(chan error, 1)
		go func() { done <- e.export(ctx, nil) }()
		c, err := l.Accept()
		require.NoError(t, err)
		defer c.Close()
		_, err = io.ReadFull(c, make([]byte, 150)) // more than the preface and the settings
		require.NoError(t, err)
		giveUp()
		require.ErrorIs(t, <-done, context.Canceled)
	}
}
