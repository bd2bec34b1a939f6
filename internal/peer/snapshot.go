package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// sendSnapshot sends a MsgSnap and its state, on a goroutine and a connection of their own. It
// reports every outcome to raft.
func (l *link) sendSnapshot(m *raftpb.Message) {
	if !l.takesSnapshots() || !l.snapshot.CompareAndSwap(false, true) {
		l.snapshotSent(false)
		return
	}
	if !l.t.spawn(func() { l.routineSnapshot(m) }) {
		l.snapshotSent(false)
	}
}

// takesSnapshots reports whether the link is to a member, not a remote, and its snapshot format is known. Before
// the first exchange the format is unknown: the snapshot fails, and raft tries again.
func (l *link) takesSnapshots() bool {
	return !l.remote && l.format.Load() != 0
}

func (l *link) snapshotSent(ok bool) {
	if !ok {
		l.counts.sentFailures.Add(1)
	}
	l.t.cfg.SnapshotSent(l.id, ok)
}

func (l *link) routineSnapshot(m *raftpb.Message) {
	end := l.counts.send.begin()
	index := zap.Uint64("index", m.GetSnapshot().GetMetadata().GetIndex())
	l.log.Debug("posting snapshot", index)
	err := l.postSnapshot(m)
	end(err == nil)
	if err != nil {
		l.states.Warn("failed to send snapshot", index, zap.Error(err))
	}
	l.snapshot.Store(false)
	l.snapshotSent(err == nil)
}

// postSnapshot waits for the answer as long as the receiver answers probes, because it may take a long time to make the
// state durable. timing.stored limits that wait, so that a receiver with a hung disk does not block snapshots for other members.
func (l *link) postSnapshot(m *raftpb.Message) error {
	members, content, err := l.t.cfg.OpenSnapshot(m, SnapshotFormat(l.format.Load()))
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	envelope, err := appendEnvelope(nil, withMembers(m, members))
	if err == nil && len(envelope) > maxEnvelope+8 {
		err = fmt.Errorf("the message has %d bytes, more than the receiver takes", len(envelope))
	}
	if err != nil {
		return errors.Join(err, content.Close())
	}
	body := &attachment{r: io.MultiReader(bytes.NewReader(envelope), content), content: content, sent: &l.counts.sentBytes, closed: make(chan struct{})}
	defer body.Close()
	url := l.urls.get()
	ctx, stop := l.whileAlive(url, body.closed)
	defer stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(url, "/")+"/raft/snapshot", body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	l.t.stamp(req.Header)
	resp, err := l.t.bulk.Do(req)
	if err != nil {
		l.urls.failed(url)
		return err
	}
	defer discard(resp.Body)
	if resp.StatusCode != http.StatusNoContent {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1024))
		return fmt.Errorf("answered %s: %s", resp.Status, strings.TrimSpace(string(text)))
	}
	return nil
}

var (
	errSilent   = errors.New("the receiver has stopped answering probes")
	errUnstored = errors.New("the receiver has not stored the snapshot in time: check its disk")
)

// whileAlive returns a context that ends with the link, or after sent is closed if the receiver stops answering probes or
// timing.stored passes. Before that, the timeouts of the writes detect a frozen receiver. TCP's keep-alive does not: the kernel
// answers it. The caller must call stop.
func (l *link) whileAlive(url string, sent <-chan struct{}) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(l.ctx)
	var probing sync.WaitGroup
	probing.Go(func() {
		select {
		case <-sent:
			defer time.AfterFunc(l.t.timing.stored, func() { cancel(errUnstored) }).Stop()
			l.awaitSilence(ctx, url)
			cancel(errSilent)
		case <-ctx.Done():
		}
	})
	return ctx, func() {
		cancel(nil)
		probing.Wait()
	}
}

// withMembers returns a message with the member list in its snapshot.
func withMembers(m *raftpb.Message, members []byte) *raftpb.Message {
	if members == nil {
		return m
	}
	m = proto.Clone(m).(*raftpb.Message)
	m.Snapshot.Data = members
	return m
}

// attachment is the body of a snapshot's post. The HTTP client may close it during a read, from
// another goroutine, and more than once.
type attachment struct {
	mu      sync.Mutex
	r       io.Reader
	content io.Closer
	sent    interface{ Add(uint64) uint64 }
	closed  chan struct{}
}

func (a *attachment) Read(b []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case <-a.closed:
		return 0, io.ErrClosedPipe
	default:
	}
	n, err := a.r.Read(b)
	a.sent.Add(uint64(n))
	return n, err
}

func (a *attachment) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case <-a.closed:
		return nil
	default:
		close(a.closed)
		return a.content.Close()
	}
}
