package peer

import (
	"errors"
	"io"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

func TestSnapshot_ALaterTermInterruptsAStalledTransfer(t *testing.T) {
	a, b, c := start(t, 1, listen(t)), start(t, 2, listen(t)), start(t, 3, listen(t))
	introduce(t, a, b, c)
	soon(t, func() bool { return a.link(2).takesSnapshots() && c.link(2).takesSnapshots() })
	stalled := newContent(1, io.EOF)
	stalled.gate = make(chan struct{})
	defer close(stalled.gate)
	a.open = func(*raftpb.Message) (io.ReadCloser, error) { return stalled, nil }
	c.open = func(*raftpb.Message) (io.ReadCloser, error) { return newContent(1, io.EOF), nil }
	var busy, superseded atomic.Bool
	b.receive = func(_ *raftpb.Message, r io.Reader) error {
		if busy.Swap(true) {
			return errors.New("another snapshot is being received")
		}
		defer busy.Store(false)
		_, err := io.Copy(io.Discard, r)
		superseded.CompareAndSwap(false, errors.Is(err, errSuperseded))
		return err
	}
	send := func(n *node, from, term uint64) {
		m := snapOf(from, 2, 9)
		m.Term = &term
		n.Send([]*raftpb.Message{m})
	}
	send(a, 1, 4)
	soon(t, busy.Load)

	send(c, 3, 3)
	soon(t, func() bool { return c.sentFail.Load() == 1 })
	require.False(t, superseded.Load())

	send(c, 3, 5)
	soon(t, func() bool { return c.sentOK.Load()+c.sentFail.Load() == 2 })
	require.EqualValues(t, 1, c.sentOK.Load())
	require.True(t, superseded.Load())
}

func TestReceptions_WaitForEarlierTerms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rs receptions
		first := &patient{closed: true}
		end := rs.begin(4, first, usual.idle)
		rs.begin(4, &patient{closed: true}, usual.idle)()
		require.NoError(t, first.ended)

		var ended atomic.Int32
		for _, term := range []uint64{6, 5, 7} {
			go func() {
				rs.begin(term, &patient{closed: true}, usual.idle)()
				ended.Add(1)
			}()
			synctest.Wait()
		}
		require.Zero(t, ended.Load())
		end()
		synctest.Wait()
		require.EqualValues(t, 3, ended.Load())
		require.Empty(t, rs.running)
	})
}

// A NAT has dropped the connection, and only the leader has got a reset.
func TestReceptions_TheSameTermInterruptsOnlyASilentTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rs receptions
		r, w := io.Pipe()
		first := newPatient(&Transport{timing: usual, stopped: t.Context()}, nil, httptest.NewRecorder(), r)
		defer first.close()
		end := rs.begin(4, first, usual.idle)
		go io.Copy(io.Discard, first)
		again := func() error {
			go func() { rs.begin(4, &patient{closed: true}, usual.idle)() }()
			synctest.Wait()
			return first.ended
		}
		for range 3 {
			synctest.Sleep(usual.idle)
			require.NoError(t, again())
			w.Write([]byte{1})
		}
		synctest.Sleep(usual.idle + 1)
		require.ErrorIs(t, again(), errSuperseded)
		w.Close()
		end()
	})
}
