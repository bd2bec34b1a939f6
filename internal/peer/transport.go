package peer

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// maxRemotes bounds the number of remotes: senders that get answers but are not known as members.
const maxRemotes = 64

// Transport connects a member with the others of its cluster. Any number of
// goroutines may use it.
type Transport struct {
	cfg     Config
	timing  timing
	cluster string // the cluster's ID as headers have it
	log     *zap.Logger
	states  *zap.Logger // for changes of connections: at most maxStates lines a second of each kind

	stop           context.CancelFunc
	stopped        context.Context
	running        sync.WaitGroup
	streams, posts *http.Client
	bulk           *http.Client
	receptions     receptions

	links                        atomic.Pointer[map[uint64]*link] // replaced, never changed
	urls                         atomic.Pointer[string]           // the own peer URLs as headers have them
	heartbeatBytes, unidentified atomic.Uint64
	saidURLs, saidCluster        sometimes
	saidTo, saidRefused          sometimes

	mu struct {
		sync.Mutex // held while links is replaced
		closed     bool
	}
}

// maxStates limits the log lines about connection state changes, per second and per message text.
const maxStates = 20

// New returns a Transport without other members.
func New(cfg Config) (*Transport, error) { return newTransport(cfg, usual) }

func newTransport(cfg Config, timing timing) (*Transport, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	t := &Transport{cfg: cfg, timing: timing, cluster: formatID(cfg.ClusterID), log: cfg.Logger}
	t.states = cfg.Logger.WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(c, time.Second, maxStates, 0)
	}))
	t.stopped, t.stop = context.WithCancel(context.Background())
	t.links.Store(&map[uint64]*link{})
	t.Advertise(cfg.PeerURLs)
	dial := dialer{tls: cfg.TLS, timeout: cfg.DialTimeout, local: cfg.LocalAddr}
	t.streams = dial.client(timing.idle, timing.idle)
	t.posts = dial.client(0, timing.post)
	t.bulk = dial.client(0, timing.bulk)
	t.bulk.Transport.(*http.Transport).MaxIdleConnsPerHost = -1 // each post has a connection of its own
	return t, nil
}

// Close stops everything and waits until it has stopped: streams of both directions, snapshots,
// and requests that Handler serves. Snapshots in progress are reported as failed.
func (t *Transport) Close() {
	t.mu.Lock()
	t.mu.closed = true
	links := t.links.Swap(&map[uint64]*link{})
	t.mu.Unlock()
	t.stop()
	for _, l := range *links {
		l.close()
	}
	t.running.Wait()
	for _, c := range []*http.Client{t.streams, t.posts, t.bulk} {
		c.CloseIdleConnections()
	}
}

// enter counts a goroutine for which Close waits, and which must call t.running.Done at its
// end. It returns false after Close.
func (t *Transport) enter() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.mu.closed {
		t.running.Add(1)
	}
	return !t.mu.closed
}

// spawn runs f on a goroutine for which Close waits. It returns false after Close.
func (t *Transport) spawn(f func()) bool {
	if !t.enter() {
		return false
	}
	go func() {
		defer t.running.Done()
		f()
	}()
	return true
}

// Add connects with a member at these URLs. It does nothing if id is this member's own ID, or was added before.
func (t *Transport) Add(id uint64, urls []string) error {
	if err := CheckURLs(urls); err != nil {
		return fmt.Errorf("%w (of member %s)", err, formatID(id))
	}
	if id == t.cfg.ID {
		return nil
	}
	if l := t.join(id, urls, false); l != nil {
		l.start()
	}
	return nil
}

// AddRemote lets raft answer a sender that this member does not know as a member yet. Only
// the pipeline is used. At most maxRemotes senders are remembered. For a known remote, the URLs are replaced: this member
// gets the log with their change only after its answers have arrived.
func (t *Transport) AddRemote(id uint64, urls []string) error {
	if err := CheckURLs(urls); err != nil {
		return err
	}
	if l := t.link(id); l != nil && l.remote {
		l.urls.set(urls)
	} else if id != 0 && id != t.cfg.ID && !t.cfg.Removed(id) {
		t.join(id, urls, true)
	}
	return nil
}

// join creates a link. A member's link replaces a remote's link with the same ID. join returns nil if the ID
// has any other link, if the Transport is closed, or if a new remote would exceed maxRemotes.
func (t *Transport) join(id uint64, urls []string, remote bool) *link {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := *t.links.Load()
	before := old[id]
	if t.mu.closed || before != nil && (remote || !before.remote) {
		return nil
	}
	if remote {
		n := 0
		for _, l := range old {
			if l.remote {
				n++
			}
		}
		if n >= maxRemotes {
			return nil
		}
	}
	l := newLink(t, id, urls, remote)
	links := maps.Clone(old)
	links[id] = l
	t.links.Store(&links)
	if before != nil {
		before.close()
	}
	return l
}

// Update changes the URLs of a member. Established connections are kept. If Add has refused the
// earlier URLs, Update adds the member.
func (t *Transport) Update(id uint64, urls []string) error {
	l := t.link(id)
	if l == nil || l.remote {
		return t.Add(id, urls)
	}
	if err := CheckURLs(urls); err != nil {
		return fmt.Errorf("%w (of member %s)", err, formatID(id))
	}
	l.urls.set(urls)
	l.redial()
	return nil
}

// Remove retires the link to a removed member. Messages that are already queued may still be sent for up to a
// second. Remove does not wait for them.
func (t *Transport) Remove(id uint64) {
	t.mu.Lock()
	links := maps.Clone(*t.links.Load())
	l := links[id]
	delete(links, id)
	t.links.Store(&links)
	t.mu.Unlock()
	if l != nil {
		l.retire()
	}
}

func (t *Transport) link(id uint64) *link { return (*t.links.Load())[id] }

// Send queues messages for their receivers. It never blocks. It keeps the messages, so the caller must not
// modify them afterwards. A message for an unknown member, or for a full queue, is dropped; a full queue is
// reported to Config.Unreachable. Every MsgSnap is reported to Config.SnapshotSent.
func (t *Transport) Send(messages []*raftpb.Message) {
	var lost uint64 // the member of the last drop that was reported
	for _, m := range messages {
		l := t.link(m.GetTo())
		switch {
		case m.GetType() == raftpb.MsgSnap:
			if l == nil {
				t.cfg.SnapshotSent(m.GetTo(), false)
			} else {
				l.sendSnapshot(m)
			}
		case l != nil && !l.send(m):
			l.counts.sentFailures.Add(1)
			if lost != l.id {
				lost = l.id
				t.cfg.Unreachable(l.id)
			}
		}
	}
}

// ActiveSince returns the time since which at least one stream of the member's messages has
// been connected, and the zero time if there is none.
func (t *Transport) ActiveSince(id uint64) time.Time {
	if l := t.link(id); l != nil {
		return l.status.activeSince()
	}
	return time.Time{}
}

// InUseFirst returns the peer URLs of a member, beginning with the one that is in use. The others may be unreachable.
func (t *Transport) InUseFirst(urls []string) []string {
	for _, l := range *t.links.Load() {
		if i := slices.Index(urls, l.urls.get()); i > 0 {
			return slices.Concat(urls[i:], urls[:i])
		}
	}
	return urls
}

// IsFirstRelease reports whether a member ran the first released version of this program at the last exchange with it.
func (t *Transport) IsFirstRelease(id uint64) bool {
	l := t.link(id)
	return l != nil && SnapshotFormat(l.format.Load()) == SnapshotFormat2
}

// IsUpstream reports whether a member ran upstream's etcd at the last exchange with it.
func (t *Transport) IsUpstream(id uint64) bool {
	l := t.link(id)
	return l != nil && SnapshotFormat(l.format.Load()) == SnapshotUpstream
}

// Mixed reports whether another member ran upstream's etcd at the last exchange with it.
func (t *Transport) Mixed() bool {
	for _, l := range *t.links.Load() {
		if !l.remote && SnapshotFormat(l.format.Load()) == SnapshotUpstream {
			return true
		}
	}
	return false
}

// Advertise replaces Config.PeerURLs for later requests.
func (t *Transport) Advertise(urls []string) {
	list := strings.Join(urls, ",")
	t.urls.Store(&list)
}

// Members returns the IDs of the members that were added, in ascending order.
func (t *Transport) Members() []uint64 {
	var ids []uint64
	for id, l := range *t.links.Load() {
		if !l.remote {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Stats returns the counters.
func (t *Transport) Stats() Stats {
	s := Stats{Peers: map[uint64]PeerStats{}, HeartbeatBytes: t.heartbeatBytes.Load(), Unidentified: t.unidentified.Load()}
	for id, l := range *t.links.Load() {
		p := l.counts.read()
		p.Active, p.Remote = !l.status.activeSince().IsZero(), l.remote
		s.Peers[id] = p
	}
	return s
}

// sometimes limits how often a log line is written: at most once per logPause.
type sometimes struct{ last atomic.Pointer[time.Time] }

// logPause is the least time between two log lines that share a sometimes.
const logPause = 30 * time.Second

func (s *sometimes) now() bool {
	last := s.last.Load()
	return (last == nil || time.Since(*last) >= logPause) && s.last.CompareAndSwap(last, new(time.Now()))
}
