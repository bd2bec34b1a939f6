//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package socket

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

// secured returns TLS connections over both ends of a connection, after their handshake.
func secured(t *testing.T, a, b net.Conn) (server, client *tls.Conn) {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	require.NoError(t, err)
	server = tls.Server(a, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}})
	client = tls.Client(b, &tls.Config{InsecureSkipVerify: true})
	var handshakes errgroup.Group
	handshakes.Go(server.Handshake)
	handshakes.Go(client.Handshake)
	require.NoError(t, handshakes.Wait())
	return server, client
}

// layer is a connection between TLS and the socket.
type layer struct{ net.Conn }

func (l layer) NetConn() net.Conn { return l.Conn }

func TestGather_KeepsTheOrderWithOtherWrites(t *testing.T) {
	a, b := pair(t)
	server, client := secured(t, layer{a}, b)
	w, ok := Gather(server, time.Minute)
	require.True(t, ok)
	var sent bytes.Buffer
	var writing errgroup.Group
	writing.Go(func() error {
		defer server.Close()
		for _, size := range []int{0, 1, 16 << 10, GatherBytes, GatherBytes + 1, 8 << 20} {
			data := make([]byte, size)
			rand.Read(data)
			if _, err := io.MultiWriter(w, &sent, server, &sent).Write(data); err != nil {
				return err
			}
		}
		return nil
	})
	got, err := io.ReadAll(client)
	require.NoError(t, err)
	require.NoError(t, writing.Wait())
	require.True(t, bytes.Equal(sent.Bytes(), got))
}

func TestGather_MakesOneSystemCallForManyRecords(t *testing.T) {
	a, b := pair(t)
	server, _ := secured(t, a, b)
	calls := 0
	a.(*conn).socket.out.init(func(_ int, b []byte) (int, error) {
		calls++
		return len(b), nil
	})
	w, _ := Gather(server, time.Minute)
	_, err := w.Write(make([]byte, 3*GatherBytes))
	require.NoError(t, err)
	require.Equal(t, 3, calls)
}

func TestGather_ProgressRenewsTheDeadline(t *testing.T) {
	a, b := pair(t)
	server, _ := secured(t, a, b)
	a.(*conn).socket.out.init(func(_ int, b []byte) (int, error) {
		return min(len(b), 1000), a.SetWriteDeadline(time.Unix(1, 0)) // as if the call had used up its time
	})
	w, _ := Gather(server, time.Minute)
	_, err := w.Write(make([]byte, GatherBytes))
	require.NoError(t, err)
}

func TestGather_FindsRoomWithoutAWakeUp(t *testing.T) {
	a, b := pair(t)
	server, _ := secured(t, a, b)
	room := time.Now().Add(100 * time.Millisecond)
	a.(*conn).socket.out.init(func(_ int, b []byte) (int, error) {
		if time.Now().Before(room) {
			return -1, syscall.EAGAIN
		}
		return len(b), nil
	})
	w, _ := Gather(server, 2*time.Second)
	_, err := w.Write([]byte("x"))
	require.NoError(t, err)
}

func TestGather_FailsWithoutProgress(t *testing.T) {
	a, b := pair(t)
	server, _ := secured(t, a, b)
	w, _ := Gather(server, 10*time.Millisecond)
	_, err := w.Write(make([]byte, 64<<20))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
}

func TestGather_RefusesOtherConnections(t *testing.T) {
	a, b := pair(t)
	unwrapped, _ := secured(t, a.(*conn).TCPConn, b)
	for name, nc := range map[string]net.Conn{"plain": a, "before the handshake": tls.Server(a, &tls.Config{}), "without Wrap": unwrapped} {
		_, ok := Gather(nc, time.Minute)
		require.False(t, ok, name)
	}
}

// watched records the write deadline of a connection. Gather refuses it.
type watched struct {
	net.Conn
	deadline time.Time
}

func (w *watched) SetWriteDeadline(t time.Time) error {
	w.deadline = t
	return w.Conn.SetWriteDeadline(t)
}

// An expired deadline would fail the answer of crypto/tls to a key update, and all writes after it.
func TestPatient_LeavesNoDeadlineWithoutGather(t *testing.T) {
	a, b := pair(t)
	below := &watched{Conn: a}
	server, _ := secured(t, below, b)
	_, err := Patient(server, time.Minute).Write([]byte("x"))
	require.NoError(t, err)
	require.Zero(t, below.deadline)
}
