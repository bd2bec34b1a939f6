package gateway

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"
)

// forwarded runs Gateway.forward between pipes. It returns their outer ends, and whether forward has returned.
func forwarded(t *testing.T) (client *io.PipeWriter, endpoint net.Conn, ended *atomic.Bool) {
	g, err := New(Options{Endpoints: []string{"paused:1"}, RetryDelay: time.Hour, Logger: zaptest.NewLogger(t)})
	require.NoError(t, err)
	t.Cleanup(g.Close)
	endpoint, toEndpoint := net.Pipe()
	g.dialTCP = func(context.Context, string) (net.Conn, error) { return toEndpoint, nil }
	input, client := io.Pipe()
	ended = new(atomic.Bool)
	go func() {
		g.forward(sender{input: input})
		ended.Store(true)
	}()
	return client, endpoint, ended
}

func TestGateway_EndsAConnectionToASilentMemberAfterTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, endpoint, ended := forwarded(t)
		time.Sleep(time.Hour)
		require.False(t, ended.Load(), "an idle client stays connected")

		require.NoError(t, client.Close())
		for range 5 {
			time.Sleep(50 * time.Second)
			_, err := endpoint.Write([]byte("part"))
			require.NoError(t, err, "an answer continues after a half-close")
		}
		time.Sleep(2 * time.Minute)
		require.True(t, ended.Load())
	})
}

// The EOF of the client lies behind the bytes that the member does not read.
func TestGateway_EndsAConnectionToAMemberThatNeitherReadsNorSends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, endpoint, ended := forwarded(t)
		_, err := io.WriteString(client, "0123456789")
		require.NoError(t, err)
		require.NoError(t, client.Close())
		for _, want := range "01234" {
			time.Sleep(50 * time.Second)
			got := make([]byte, 1)
			_, err := endpoint.Read(got)
			require.NoError(t, err, "a member that reads slowly stays connected")
			require.Equal(t, string(want), string(got))
		}
		for range 5 {
			time.Sleep(50 * time.Second)
			_, err := endpoint.Write([]byte("part"))
			require.NoError(t, err, "a member that only sends stays connected")
		}
		time.Sleep(59 * time.Second)
		require.False(t, ended.Load())
		time.Sleep(3 * time.Second)
		require.True(t, ended.Load())
	})
}

// A client sends window updates while it reads the last reply of a member that has stopped.
func TestGateway_DeliversTheLastBytesOfAMemberThatHasClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := New(Options{Endpoints: []string{"stopped:1"}, RetryDelay: time.Hour, Logger: zaptest.NewLogger(t)})
		require.NoError(t, err)
		defer g.Close()
		const reply = "01234"
		g.dialTCP = func(context.Context, string) (net.Conn, error) {
			c, other := net.Pipe()
			return closedByMember{c, iotest.OneByteReader(strings.NewReader(reply))}, other.Close()
		}
		client, accepted := net.Pipe()
		defer client.Close()
		go g.forward(accepted)
		update := func() error {
			time.Sleep(50 * time.Second)
			_, err := io.WriteString(client, "update")
			synctest.Wait()
			return err
		}
		for _, want := range reply {
			require.NoError(t, update())
			got := make([]byte, 1)
			_, err := client.Read(got)
			require.NoError(t, err)
			require.Equal(t, string(want), string(got))
		}
		require.Error(t, errors.Join(update(), update(), update(), update()), "a client that goes on sending is disconnected")
	})
}

// closedByMember is a connection that refuses writes, and still has bytes to read.
type closedByMember struct {
	net.Conn
	rest io.Reader
}

func (c closedByMember) Read(b []byte) (int, error) { return c.rest.Read(b) }

// sender is the connection of a client that sends input and discards the answers.
type sender struct {
	net.Conn
	input io.ReadCloser
}

func (s sender) Read(b []byte) (int, error)  { return s.input.Read(b) }
func (s sender) Write(b []byte) (int, error) { return len(b), nil }
func (s sender) Close() error                { return s.input.Close() }
