package peer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

// link has the streams, the pipeline and the counters of one other member.
type link struct {
	t      *Transport
	id     uint64
	remote bool // not known as a member; only its pipeline is used

	ctx      context.Context // ends when the link is retired or closed
	cancel   context.CancelFunc
	posting  context.Context // ends when the link is closed
	stop     context.CancelFunc
	urls     addresses
	paces    [kindsOfStreams]*pace // backoff for the streams that this side dials
	out      [kindsOfStreams]atomic.Pointer[outgoing]
	pipeline *pipeline
	format   atomic.Int32 // SnapshotFormat that the member reads; 0 before the first exchange
	status   status
	counts   *counts
	log      *zap.Logger // unsampled; callers rate-limit warnings with the said fields
	states   *zap.Logger // for connection state changes; see maxStates

	snapshot     atomic.Bool // a snapshot is being sent
	saidLost     sometimes
	saidMismatch sometimes
	saidSkew     sometimes

	mu struct {
		sync.Mutex // held while out changes
		closed     bool
	}
}

func newLink(t *Transport, id uint64, urls []string, remote bool) *link {
	ids := []zap.Field{zap.String("member-id", formatID(t.cfg.ID)), zap.String("peer-id", formatID(id))}
	l := &link{t: t, id: id, remote: remote, counts: newCounts(), log: t.log.With(ids...), states: t.states.With(ids...)}
	for k := range l.paces {
		l.paces[k] = newPace(t.timing.redial)
	}
	l.posting, l.stop = context.WithCancel(t.stopped)
	l.ctx, l.cancel = context.WithCancel(l.posting)
	l.urls.set(urls)
	l.pipeline = newPipeline(l)
	return l
}

// start begins to dial the streams of the member and to probe it.
func (l *link) start() {
	for k := range kindsOfStreams {
		l.t.spawn(func() { l.routineRead(k) })
	}
	l.t.spawn(l.routineProbe)
}

// retire ends the link to a removed member. Nothing more is read or queued, but queued messages may still be
// sent for timing.farewell. The last one carries the commit index of the removal, and a client of that member
// may be waiting for the removal's result.
func (l *link) retire() {
	l.cancel()
	l.mu.Lock()
	l.mu.closed = true
	for k := range l.out {
		if o := l.out[k].Load(); o != nil {
			o.queue.seal()
		}
	}
	l.mu.Unlock()
	l.pipeline.queue.seal()
	if !l.t.spawn(l.routineRetire) {
		l.close()
	}
}

// routineRetire closes the link when the time for the last messages is over.
func (l *link) routineRetire() {
	timer := time.NewTimer(l.t.timing.farewell)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-l.posting.Done():
	}
	l.close()
}

// close ends the link; its goroutines end soon after.
func (l *link) close() {
	l.stop()
	l.mu.Lock()
	l.mu.closed = true
	for k := range l.out {
		if o := l.out[k].Swap(nil); o != nil {
			o.close()
		}
	}
	l.mu.Unlock()
	l.pipeline.close()
}

// attach makes o the stream on which messages of its kind leave, and closes the previous stream. It returns
// false when the link is closed. attach also ends the backoff for dialing the member: a member that has just
// connected is up.
func (l *link) attach(k kind, o *outgoing) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return false
	}
	if old := l.out[k].Swap(o); old != nil {
		old.close()
	}
	l.redial()
	return true
}

// redial ends the pauses after failures: the next try may succeed.
func (l *link) redial() {
	for _, p := range l.paces {
		p.reset()
	}
	l.pipeline.pace.reset()
}

// detach takes o out of use unless another stream has replaced it.
func (l *link) detach(k kind, o *outgoing) { l.out[k].CompareAndSwap(o, nil) }

// send queues the message for its stream, or for the pipeline if there is no stream. It
// returns false if the queue is full or the link is closed.
func (l *link) send(m *raftpb.Message) bool {
	k := l.streamOf(m)
	for range 2 {
		o := l.out[k].Load()
		if o == nil && k == streamMsgApp {
			o = l.out[streamMessage].Load()
		}
		if o == nil {
			return l.pipeline.send(m)
		}
		if o.send(m) {
			return true
		}
		if !o.queue.isClosed() {
			return false
		}
	}
	return l.pipeline.send(m)
}

// streamOf returns the stream for a message. Messages with entries have their own. On a slow link, they would otherwise
// delay heartbeats and their responses, and the leader would step down. Members of upstream get proposals where
// upstream sends them.
func (l *link) streamOf(m *raftpb.Message) kind {
	if m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgProp && l.isOurs() {
		return streamMsgApp
	}
	return streamMessage
}

// isOurs reports whether the member is known to run this program.
func (l *link) isOurs() bool {
	format := SnapshotFormat(l.format.Load())
	return format == SnapshotStore || format == SnapshotFormat2
}

// lost counts queued messages that were not sent, and reports them to raft.
func (l *link) lost(n int) {
	if n > 0 {
		l.counts.sentFailures.Add(uint64(n))
		l.t.cfg.Unreachable(l.id)
	}
}

// status counts the connected streams on which the member sends.
type status struct {
	mu        sync.Mutex
	connected int
	since     time.Time
}

// up counts a stream that was connected.
func (s *status) up() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.connected++
	if s.connected == 1 {
		s.since = time.Now()
	}
}

// down counts a stream that was lost, and reports whether it was the last.
func (s *status) down() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.connected--
	if s.connected == 0 {
		s.since = time.Time{}
	}
	return s.connected == 0
}

func (s *status) activeSince() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.since
}
