package listen

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/test/member"
)

// broken is a listener with a list of errors for its calls of Accept. If it is marked so, the
// last error repeats forever.
type broken struct {
	net.Listener
	errors  []error
	forever bool
}

func (b *broken) Accept() (net.Conn, error) {
	if len(b.errors) == 0 {
		return b.Listener.Accept()
	}
	err := b.errors[0]
	if !b.forever {
		b.errors = b.errors[1:]
	}
	return nil, &net.OpError{Op: "accept", Err: err}
}

func local(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

func dial(t *testing.T, l net.Listener) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	require.NoError(t, c.SetDeadline(time.Now().Add(time.Minute)))
	return c
}

func TestSteady_TriesAgain(t *testing.T) {
	core, lines := observer.New(zapcore.WarnLevel)
	l := Steady(&broken{Listener: local(t), errors: []error{syscall.ENOBUFS, syscall.EPROTO, syscall.EMFILE}}, zap.New(core))
	dial(t, l)
	c, err := l.Accept()
	require.NoError(t, err)
	c.Close()
	require.Equal(t, 1, lines.Len())
}

func TestSteady_EndsWhenItIsClosed(t *testing.T) {
	for _, errs := range [][]error{nil, {syscall.ENOBUFS}} {
		l := Steady(&broken{Listener: local(t), errors: errs, forever: true}, zap.NewNop())
		ended := make(chan error, 1)
		go func() {
			_, err := l.Accept()
			ended <- err
		}()
		time.Sleep(20 * time.Millisecond) // it waits, or pauses
		l.Close()
		require.ErrorIs(t, <-ended, net.ErrClosed)
	}
}

func TestLimit_ClosesWhatIsAboveIt(t *testing.T) {
	refused := make(chan error, 10)
	limit := NewLimit(2, func(_ net.Addr, _ string, err error) { refused <- err })
	listeners := []net.Listener{limit.Listener(local(t)), limit.Listener(local(t))}
	accepted := make(chan net.Conn, 10)
	var accepting sync.WaitGroup
	for _, l := range listeners {
		accepting.Go(func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				accepted <- c
			}
		})
	}
	dial(t, listeners[0])
	first := <-accepted
	dial(t, listeners[1])
	second := <-accepted
	_, err := dial(t, listeners[0]).Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
	require.Equal(t, FullError{2}, <-refused)
	first.Close()
	first.Close() // counts once
	dial(t, listeners[0])
	third := <-accepted
	_, err = dial(t, listeners[1]).Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
	second.Close()
	third.Close()
	for _, l := range listeners {
		l.Close()
	}
	accepting.Wait()
}

func TestSecure_ASilentClientHoldsUpNoOther(t *testing.T) {
	other := member.NewHTTPServer(t, nil)
	other.StartTLS()
	other.Close()
	pair := other.TLS.Certificates[0]
	refused := make(chan string, 100) // the addresses of clients
	l := Secure(local(t), &tls.Config{Certificates: []tls.Certificate{pair}}, 2*time.Second, func(remote net.Addr, _ string, _ error) { refused <- remote.String() })
	silent := dial(t, l)
	accepted := make(chan struct{})
	go func() { // again and again, because a busy machine may need longer than the time limit
		for {
			c := tls.Client(dial(t, l), &tls.Config{InsecureSkipVerify: true})
			_, _ = c.Read(make([]byte, 1)) // until the listener, or the test, closes the connection
			select {
			case <-accepted:
				return
			default:
			}
		}
	}()
	c, err := l.Accept()
	close(accepted)
	require.NoError(t, err)
	require.True(t, c.(*tls.Conn).ConnectionState().HandshakeComplete)
	c.Close()
	_, err = silent.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF, "the handshake has a time limit")
	for <-refused != silent.LocalAddr().String() {
		continue
	}

	waiting := dial(t, l)
	time.Sleep(20 * time.Millisecond)
	require.NoError(t, l.Close())
	_, err = waiting.Read(make([]byte, 1))
	require.Error(t, err)
	var late net.Error
	require.False(t, errors.As(err, &late) && late.Timeout())
	_, err = l.Accept()
	require.ErrorIs(t, err, net.ErrClosed)
	close(refused)
	for client := range refused {
		require.NotEqual(t, waiting.LocalAddr().String(), client, "the end of the listener is no refusal")
	}
}
