package dial

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
)

func peerOf(c net.Conn) *peer.Peer { return &peer.Peer{LocalAddr: c.LocalAddr(), Addr: c.RemoteAddr()} }

// writeTwice opens a connection of b, and writes one byte to it twice. It returns the other end, and a channel for the first error or nil.
func writeTwice(t *testing.T, b *Backlog) (member net.Conn, result chan error) {
	near, member := net.Pipe()
	conn, _, err := b.Wrap(insecure.NewCredentials()).ClientHandshake(t.Context(), "member", near)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	result = make(chan error, 1)
	go func() {
		_, err := conn.Write([]byte{1})
		if err == nil {
			_, err = conn.Write([]byte{2})
		}
		result <- err
	}()
	synctest.Wait()
	return member, result
}

func TestBacklog_ClosesOnlyAConnectionWithoutProgress(t *testing.T) {
	var b Backlog
	synctest.Test(t, func(t *testing.T) {
		_, hanging := writeTwice(t, &b)
		slowMember, slow := writeTwice(t, &b)
		idleMember, idle := writeTwice(t, &b)
		_, err := io.ReadFull(idleMember, make([]byte, 2))
		require.NoError(t, err)
		require.NoError(t, <-idle)

		pipes := peerOf(idleMember) // all pipes have the same addresses
		b.abandon(pipes, maxAbandoned)
		synctest.Sleep(leastBlocked)
		require.Empty(t, hanging, "a short pause closes nothing")
		_, err = slowMember.Read(make([]byte, 1))
		require.NoError(t, err)
		synctest.Wait()
		b.abandon(pipes, 0)
		require.ErrorIs(t, <-hanging, errBacklog)

		synctest.Sleep(10 * leastBlocked)
		b.abandon(pipes, 0)
		synctest.Wait()
		require.Empty(t, slow, "few calls have ended during its second write")
		require.NoError(t, idleMember.SetDeadline(time.Time{}), "the connection is open")
	})
	require.Empty(t, b.conns)
}

func TestBacklog_IgnoresCallsOfOtherConnections(t *testing.T) {
	var b Backlog
	synctest.Test(t, func(t *testing.T) {
		member, hanging := writeTwice(t, &b)
		for range 2 {
			b.abandon(&peer.Peer{LocalAddr: member.LocalAddr(), Addr: &net.UnixAddr{Name: "other"}}, maxTrickling)
			b.abandon(&peer.Peer{}, maxTrickling) // the call has got no connection
			synctest.Sleep(leastBlocked)
		}
		require.Empty(t, hanging)
	})
}
