package peer

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func snapOf(from, to, index uint64) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: &from, To: &to, Term: proto.Uint64(3), Snapshot: &raftpb.Snapshot{
		Data: []byte("members"), Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: proto.Uint64(3), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}}}}}
}

// content returns n random bytes and then the error. If gate is set, each read waits for a value
// from it.
type content struct {
	random *rand.ChaCha8
	left   int
	err    error
	gate   chan struct{}
	closed atomic.Int64
}

func newContent(n int, err error) *content {
	return &content{random: rand.NewChaCha8([32]byte{1}), left: n, err: err}
}

func (c *content) Read(b []byte) (int, error) {
	if c.gate != nil {
		<-c.gate
	}
	if c.left == 0 {
		return 0, c.err
	}
	n := min(len(b), c.left)
	c.left -= n
	return c.random.Read(b[:n])
}

func (c *content) Close() error {
	c.closed.Add(1)
	return nil
}

// pair starts two members. The first sends the bytes of open, and the second passes them to
// receive.
func pair(t *testing.T) (a, b *node) {
	a, b = start(t, 1, listen(t)), start(t, 2, listen(t))
	introduce(t, a, b)
	soon(t, func() bool { return a.link(2).format.Load() == int32(SnapshotStore) })
	return a, b
}

func TestSnapshotIsStreamed(t *testing.T) {
	a, b := pair(t)
	const size = 64 << 20
	body := newContent(size, io.EOF)
	a.open = func(m *raftpb.Message) (io.ReadCloser, error) { return body, nil }
	var sum [32]byte
	var most uint64
	b.receive = func(m *raftpb.Message, r io.Reader) error {
		if b.got.Load() > 0 {
			return errors.New("the message was delivered before")
		}
		var before, now runtime.MemStats
		runtime.ReadMemStats(&before)
		h, buf := sha256.New(), make([]byte, 1<<20)
		for {
			n, err := io.ReadFull(r, buf)
			h.Write(buf[:n])
			if err != nil {
				h.Sum(sum[:0])
				if err == io.EOF || err == io.ErrUnexpectedEOF && n < len(buf) {
					break
				}
				return err
			}
		}
		runtime.ReadMemStats(&now)
		most = now.TotalAlloc - before.TotalAlloc
		return nil
	}
	a.Send([]*raftpb.Message{snapOf(1, 2, 9)})
	soon(t, func() bool { return a.sentOK.Load() == 1 })
	require.EqualValues(t, 1, b.got.Load())
	require.True(t, proto.Equal(snapOf(1, 2, 9), b.received()[0]))
	h := sha256.New()
	_, err := io.Copy(h, newContent(size, io.EOF))
	require.NoError(t, err)
	require.Equal(t, h.Sum(nil), sum[:])
	require.Less(t, most, uint64(size/2), "it is not held in memory")
	soon(t, func() bool { return body.closed.Load() == 1 })
	require.Zero(t, a.sentFail.Load())
	sent, got := a.Stats().Peers[2], b.Stats().Peers[1]
	require.EqualValues(t, 1, sent.SnapshotsSent)
	require.EqualValues(t, 1, got.SnapshotsReceived)
	require.Zero(t, sent.SnapshotSending+got.SnapshotReceiving)
	require.Greater(t, sent.SentBytes, uint64(size))
	require.Greater(t, got.ReceivedBytes, uint64(size))
	require.Positive(t, sent.SnapshotSendTime.Sum)
}

// Every failure is reported to raft once, and the receiver gets an error from the body.
func TestSnapshotsThatFail(t *testing.T) {
	broken := errors.New("the disk is broken")
	for name, c := range map[string]struct {
		open     func() (io.ReadCloser, error)
		received error // the receiver gets this
		receive  error // the receiver returns this
	}{
		"cannot be opened":     {func() (io.ReadCloser, error) { return nil, broken }, nil, nil},
		"cut in the middle":    {func() (io.ReadCloser, error) { return newContent(1<<20, broken), nil }, io.ErrUnexpectedEOF, nil},
		"cut at the beginning": {func() (io.ReadCloser, error) { return newContent(0, broken), nil }, io.ErrUnexpectedEOF, nil},
		"not taken":            {func() (io.ReadCloser, error) { return newContent(1<<20, io.EOF), nil }, nil, broken},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := pair(t)
			var saw atomic.Value
			a.open = func(*raftpb.Message) (io.ReadCloser, error) { return c.open() }
			b.receive = func(m *raftpb.Message, r io.Reader) error {
				if c.receive != nil {
					return c.receive
				}
				_, err := io.Copy(io.Discard, r)
				saw.Store(err)
				return err
			}
			a.Send([]*raftpb.Message{snapOf(1, 2, 9)})
			soon(t, func() bool { return a.sentFail.Load() == 1 })
			if c.received != nil {
				soon(t, func() bool { return saw.Load() != nil })
				require.ErrorIs(t, saw.Load().(error), c.received)
				soon(t, func() bool { return b.Stats().Peers[1].SnapshotRecvErrors == 1 })
			}
			a.Close()
			b.Close()
			require.EqualValues(t, 1, a.sentFail.Load(), "once")
			require.Zero(t, a.sentOK.Load())
			require.Zero(t, b.got.Load())
		})
	}
}

func TestSnapshot_FailsIfNotDelivered(t *testing.T) {
	a, b := pair(t)
	a.open = func(*raftpb.Message) (io.ReadCloser, error) { return newContent(100, io.EOF), nil }
	b.receive = func(_ *raftpb.Message, r io.Reader) error { _, err := io.Copy(io.Discard, r); return err }
	b.full.Store(true)
	a.Send([]*raftpb.Message{snapOf(1, 2, 9)})
	soon(t, func() bool { return a.sentFail.Load() == 1 })
	b.full.Store(false)
	a.Send([]*raftpb.Message{snapOf(1, 2, 10)})
	soon(t, func() bool { return a.sentOK.Load() == 1 })
}

// The receiver answers probes, but its disk hangs after the last byte.
func TestSnapshot_FailsIfTheReceiverNeverStoresIt(t *testing.T) {
	a, b := pair(t)
	a.timing.stored = 100 * time.Millisecond
	hung := make(chan struct{})
	defer close(hung)
	a.open = func(*raftpb.Message) (io.ReadCloser, error) { return newContent(100, io.EOF), nil }
	b.receive = func(_ *raftpb.Message, r io.Reader) error {
		_, err := io.Copy(io.Discard, r)
		<-hung
		return err
	}
	a.Send([]*raftpb.Message{snapOf(1, 2, 9)})
	soon(t, func() bool { return a.sentFail.Load() == 1 })
}

func TestOneSnapshotAtATime(t *testing.T) {
	a, b := pair(t)
	body := newContent(100, io.EOF)
	body.gate = make(chan struct{})
	open := sync.OnceFunc(func() { close(body.gate) })
	defer open() // Close waits for a Read
	a.open = func(*raftpb.Message) (io.ReadCloser, error) { return body, nil }
	b.receive = func(_ *raftpb.Message, r io.Reader) error { _, err := io.Copy(io.Discard, r); return err }
	a.Send([]*raftpb.Message{snapOf(1, 2, 9), snapOf(1, 2, 10), beat(1, 2, 1)})
	require.EqualValues(t, 1, a.sentFail.Load(), "the second")
	soon(t, func() bool { return b.got.Load() == 1 }, "others are not held up")
	open()
	soon(t, func() bool { return a.sentOK.Load() == 1 && b.got.Load() == 2 })
}

func TestSnapshotsEndWithTheirLink(t *testing.T) {
	for name, end := range map[string]func(a, b *node){
		"sender's Close":    func(a, _ *node) { a.Close() },
		"sender's Remove":   func(a, _ *node) { a.Remove(2) },
		"receiver's Close":  func(_, b *node) { b.Close() },
		"receiver's Remove": func(_, b *node) { b.Remove(1) },
	} {
		t.Run(name, func(t *testing.T) {
			a, b := pair(t)
			body := newContent(math.MaxInt, io.EOF)
			a.open = func(*raftpb.Message) (io.ReadCloser, error) { return body, nil }
			reading, saw := make(chan struct{}), make(chan error, 1)
			b.receive = func(_ *raftpb.Message, r io.Reader) error {
				_, err := io.CopyN(io.Discard, r, 1000)
				close(reading)
				for err == nil {
					_, err = io.CopyN(io.Discard, r, 1000)
				}
				saw <- err
				return err
			}
			a.Send([]*raftpb.Message{snapOf(1, 2, 9)})
			<-reading
			end(a, b)
			select {
			case err := <-saw:
				require.Error(t, err)
				require.NotErrorIs(t, err, io.EOF)
			case <-time.After(time.Minute):
				t.Fatal("the receiver is not told")
			}
			soon(t, func() bool { return a.sentFail.Load() == 1 && body.closed.Load() == 1 })
			require.Zero(t, b.got.Load())
		})
	}
}

// The receiver drops a sender that stops sending.
func TestSnapshot_DropsAStuckSender(t *testing.T) {
	a, b := pair(t)
	body := newContent(1<<20, io.EOF)
	body.gate = make(chan struct{}, 2)
	body.gate <- struct{}{}
	open := sync.OnceFunc(func() { close(body.gate) })
	defer open() // Close waits for a Read
	a.open = func(*raftpb.Message) (io.ReadCloser, error) { return body, nil }
	saw := make(chan error, 1)
	b.receive = func(_ *raftpb.Message, r io.Reader) error {
		b.timing.bulk = 100 * time.Millisecond
		_, err := io.Copy(io.Discard, r)
		saw <- err
		return err
	}
	a.Send([]*raftpb.Message{snapOf(1, 2, 9)})
	require.ErrorContains(t, <-saw, "timeout")
	open()
	soon(t, func() bool { return a.sentFail.Load() == 1 })
}

// upstream answers like a member of the recordings, and passes on the bodies of snapshots. It has one stream, without heartbeats.
func upstream(t *testing.T, snapshots chan<- []byte) (url string) {
	ln := listen(t)
	stop := make(chan struct{})
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(headerVersion, "3.7.1")
		w.Header().Set(headerCluster, formatID(testCluster))
		if r.URL.Path == "/raft/snapshot" {
			body, err := io.ReadAll(r.Body)
			if err == nil {
				w.WriteHeader(http.StatusNoContent)
			}
			snapshots <- body
			return
		}
		if r.URL.Path != streamPaths[streamMessage]+"/1" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		select {
		case <-stop:
		case <-r.Context().Done():
		}
	})}
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(func() {
		close(stop)
		_ = server.Close()
	})
	return "http://" + ln.Addr().String()
}

func TestSendSnapshot_InTheFormatOfTheReceiver(t *testing.T) {
	a := start(t, 1, listen(t), func(_ *node, c *Config) {
		c.OpenSnapshot = func(_ *raftpb.Message, format SnapshotFormat) ([]byte, io.ReadCloser, error) {
			if format != SnapshotUpstream {
				return nil, nil, errors.New("the receiver runs upstream's etcd")
			}
			return []byte("tree"), io.NopCloser(strings.NewReader("database")), nil
		}
	})
	snapshots := make(chan []byte, 1)
	require.NoError(t, a.Add(2, []string{upstream(t, snapshots)}))
	soon(t, func() bool { return !a.ActiveSince(2).IsZero() })
	sent := snapOf(1, 2, 9)
	a.Send([]*raftpb.Message{sent})
	body := bytes.NewReader(<-snapshots)
	m, _, err := readEnvelope(body)
	require.NoError(t, err)
	require.Equal(t, "tree", string(m.GetSnapshot().GetData()))
	require.NotEqual(t, "tree", string(sent.GetSnapshot().GetData()), "raft may send the message again")
	rest, err := io.ReadAll(body)
	require.NoError(t, err)
	require.Equal(t, "database", string(rest))
	soon(t, func() bool { return a.sentOK.Load() == 1 })

	// Members of an unknown program, remotes and unknown members get no snapshot.
	require.NoError(t, a.Add(3, []string{"http://127.0.0.1:1"}))
	require.NoError(t, a.AddRemote(4, []string{"http://127.0.0.1:1"}))
	a.Send([]*raftpb.Message{snapOf(1, 3, 9), snapOf(1, 4, 9), snapOf(1, 5, 9)})
	require.EqualValues(t, 3, a.sentFail.Load())
}

// A stream without link heartbeats is reported as lost. One with heartbeats but no messages is
// not.
func TestStream_WithoutHeartbeatsIsLost(t *testing.T) {
	a := start(t, 1, listen(t), func(n *node, _ *Config) { n.durations.idle = 500 * time.Millisecond })
	b := start(t, 2, listen(t))
	introduce(t, a, b)
	require.NoError(t, a.Add(3, []string{upstream(t, nil)}))
	streams := func() [kindsOfStreams]*outgoing {
		out := &b.link(1).out
		return [kindsOfStreams]*outgoing{out[streamMessage].Load(), out[streamMsgApp].Load()}
	}
	// A machine that stands still ends all streams. So there are several attempts to see that only one ends.
	for attempt := 0; ; attempt++ {
		before, lost := streams(), a.Stats().Peers[3].Disconnects
		soon(t, func() bool { return a.Stats().Peers[3].Disconnects > lost+1 })
		if b.streamsTo(1) == 2 && streams() == before {
			return
		}
		require.Less(t, attempt, 20, "streams with heartbeats end, too")
	}
}

func TestFormatOf(t *testing.T) {
	released := http.Header{HeaderArchive: {archiveFormat}}
	require.Equal(t, SnapshotFormat2, formatOf(released))
	require.Equal(t, SnapshotUpstream, formatOf(http.Header{}))
	released.Set(StoreFormat, newStoreFormat)
	require.Equal(t, SnapshotStore, formatOf(released))
}
