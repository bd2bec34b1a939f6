package sim

import (
	crand "crypto/rand"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"time"

	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// The minimum virtual time, operations and faults of a seed.
const (
	leastTime       = 3 * time.Minute
	leastOperations = 500
	leastFaults     = 10
)

// mostTime is the virtual time within which a seed must reach these minimums. Otherwise something is blocked.
const mostTime = 10 * time.Minute

// segmentBytes is the size of a log segment. A few dozen entries fill it, so old entries are soon deleted,
// and a member that was away may need a snapshot.
const segmentBytes = 4 << 10

// clients is the number of concurrent clients.
const clients = 6

// requestTicks is the timeout of requests at a member; requestTime is about the same.
const (
	requestTicks = 70
	requestTime  = 7 * time.Second
)

// Tally has the counters of a seed with a cluster.
type Tally struct {
	Time       time.Duration
	Members    int
	Operations int // requests of clients
	Answered   int
	Refused    int // attempts to use a member that was not serving
	Lost       int // lost messages
	Stopped    int // members that have stopped by themselves
	Entries    int // applied entries
	Faults     map[string]int

	LeaderChanges int
	Changes       int // membership changes
	Snapshots     int // installed snapshots
	Interrupted   int // installs interrupted by a power cut
	Restarts      int // installs that a restart has finished, for lack of memory
	Compactions   int
	Ended         int // expired leases
	Renewals      int
	SlowAnswers   int // answers that were finished after a later compaction
	Truncations   int // log tails that a later leader overwrote
	Released      int // starts at which the oldest log entries had been deleted

	Bases    int // base snapshots added to archives
	Restores int // successful restores from archives
	Gaps     int // restores that hit a permitted gap

	Watch WatchTally
	Users UserTally

	// Trace is a hash of all events. The same seed gives the same hash.
	Trace uint64
}

// WatchTally has the counters of the watching clients.
type WatchTally struct {
	Events    int // delivered events
	Responses int // responses with events
	Fragments int // responses with the Fragment flag
	Created   int // watches that were created
	Resumed   int // watches that were resumed on another stream
	Behind    int // of these, on members that lagged
	Refused   int // refused watches
	Canceled  int // watches cancelled by the client
	Compacted int // cancelled because their next events were compacted
	Asked     int // progress responses on request
	Notified  int // regular progress responses
	Slices    int // slices of the history that were read for lagging watchers
	Full      int // responses without room in the buffer
	Forgotten int // events without their previous record, because it was compacted
	Replaced  int // snapshots installed on members with watchers
	Overflows int // overflows of a hub's inbox
}

// Cluster is a whole cluster in one goroutine: hosts, the network between them, clients and
// faults.
type Cluster struct {
	seed        uint64
	rng         *rand.Rand
	dice        *rand.Rand // random numbers for watchers, which must not influence the rest
	lots        *rand.Rand // random numbers for users
	archiveRand *rand.Rand // random numbers for archives
	readerRand  *rand.Rand // random numbers for slow readers
	sizes       sizes
	clock       clock
	network     *network
	hosts       []*host
	byID        map[uint64]*host
	clients     []*client
	membership  string // the newest applied membership
	listeners   []*listener
	closing     bool // the clients send no new requests
	active      int  // active faults

	model    *Model // applies each entry when the first member does
	hashes   map[hashed]uint32
	leaders  map[uint64]uint64     // by term
	leader   uint64                // the ID of the current leader
	tails    map[wal.Position]bool // every position at which a log has ended
	decided  map[uint64]decision   // by request
	promised map[int64]promise     // by lease

	history      []*operation
	nextID       uint64
	values       int // counter that makes each written value unique
	stamps       int64
	calls        int    // the number of unanswered calls
	acknowledged int64  // the newest revision in any answer, except to serializable reads
	ruled        uint64 // the last entry with an acknowledged change of users

	trace io.Writer
	hash  hash.Hash64
	out   Tally
	err   error
}

// RunCluster runs a cluster from a seed until it has done enough, and returns the first error.
// It writes the trace as text to trace, which may be nil. Only one cluster can run at a time.
func RunCluster(seed uint64, trace io.Writer) (out Tally, err error) {
	fromSeed(seed, func() {
		c := newCluster(seed, trace)
		err = unlessPanic(c.run)
		c.out.Time, c.out.Members, c.out.Operations, c.out.Entries = c.clock.now, len(c.hosts), len(c.history), int(c.model.Index)
		c.out.Trace = c.hash.Sum64()
		out = c.out
		if err != nil {
			err = fmt.Errorf("seed %d, at %v: %w", seed, c.clock.now, err)
		}
	})
	return out, err
}

// unlessPanic converts a panic to an error. The raft library panics if its own invariants are
// broken, and the caller must print the seed.
func unlessPanic(run func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return run()
}

// randomness is locked by the run that has replaced crypto/rand.Reader.
var randomness sync.Mutex

// fromSeed calls run with crypto/rand.Reader replaced by a reader derived from the seed. The raft library
// draws its election timeouts from that reader.
func fromSeed(seed uint64, run func()) {
	defer useSeed(seed)()
	run()
}

// useSeed makes crypto/rand.Reader depend on a seed, until the returned function is called.
func useSeed(seed uint64) (end func()) {
	randomness.Lock()
	system := crand.Reader
	crand.Reader = randomBytes(seed)
	return func() {
		crand.Reader = system
		randomness.Unlock()
	}
}

// randomBytes returns an endless reader of bytes that depend on a seed.
func randomBytes(seed uint64) io.Reader {
	var key [32]byte
	binary.BigEndian.PutUint64(key[:], seed)
	return rand.NewChaCha8(key)
}

func newCluster(seed uint64, trace io.Writer) *Cluster {
	stream := func(id uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, id)) }
	c := &Cluster{
		seed: seed, sizes: sizesOf(seed, segmentBytes), trace: trace, hash: fnv.New64a(),
		rng: stream(0xc1a5), dice: stream(0x3a7c), lots: stream(0xa074), archiveRand: stream(0xa8c4), readerRand: stream(0x510e),
		model: NewModel(), byID: map[uint64]*host{}, hashes: map[hashed]uint32{}, leaders: map[uint64]uint64{}, tails: map[wal.Position]bool{}, decided: map[uint64]decision{}, promised: map[int64]promise{},
		out: Tally{Faults: map[string]int{}},
	}
	c.network = newNetwork(c)
	size := 3
	if seed%8 == 7 {
		size = 5
	}
	var members []member.Member
	for id := uint64(1); id <= uint64(size); id++ {
		members = append(members, newMember(id))
	}
	for _, m := range members {
		c.add(m.ID, datadir.NewCluster(m.ID, members))
	}
	for i := range clients {
		c.clients = append(c.clients, &client{c: c, id: i + 1})
	}
	for i := range listeners {
		c.listeners = append(c.listeners, &listener{c: c, id: i + 1})
	}
	return c
}

// newMember returns the member with an ID.
func newMember(id uint64) member.Member {
	return member.Member{ID: id, Name: fmt.Sprintf("m%d", id), PeerURLs: []string{fmt.Sprintf("http://127.0.0.1:%d", 2380+id)}}
}

// add adds a host with an empty disk.
func (c *Cluster) add(id uint64, begin func() (datadir.Beginning, error)) *host {
	h := &host{c: c, id: id, disk: disk.New(), begin: begin}
	c.hosts, c.byID[id] = append(c.hosts, h), h
	return h
}

// run runs a seed from its start to its final checks.
func (c *Cluster) run() error {
	for _, h := range c.hosts {
		h.start()
	}
	for _, cl := range c.clients {
		cl.think()
	}
	for _, l := range c.listeners {
		l.act()
	}
	c.populate()
	c.clock.after(c.between(2*time.Second, 8*time.Second), c.strike)
	c.clock.after(c.between(5*time.Second, 25*time.Second), c.administer)
	if err := c.until(mostTime, c.enough); err != nil {
		return err
	}
	if err := c.heal(); err != nil {
		return err
	}
	if err := c.cutAll(); err != nil {
		return err
	}
	if err := c.checkArchives(); err != nil {
		return err
	}
	if err := c.close(); err != nil {
		return err
	}
	return c.judge()
}

// enough reports whether the seed has done the required minimum.
func (c *Cluster) enough() bool {
	return c.clock.now >= leastTime && len(c.history) >= leastOperations && c.faults() >= leastFaults
}

func (c *Cluster) faults() int {
	n := 0
	for _, of := range c.out.Faults {
		n += of
	}
	return n
}

// until runs events until done returns true. The argument most limits the virtual time that this may take.
func (c *Cluster) until(most time.Duration, done func() bool) error {
	end := c.clock.now + most
	for c.err == nil && !done() {
		do := c.clock.next()
		if do == nil || c.clock.now > end {
			return fmt.Errorf("the cluster does not come to rest: %s", c.state())
		}
		do()
	}
	return c.err
}

// heal stops injecting faults, lets the active faults and the clients finish, waits until all
// members have applied the same entry, and compares them.
func (c *Cluster) heal() error {
	c.say("no more faults from now on")
	c.closing = true // active faults end by themselves
	return c.settle()
}

// settle waits until all members have applied the same entry, compares them, and waits until
// all watchers have got all their events.
func (c *Cluster) settle() error {
	if err := c.converge(); err != nil {
		return err
	}
	if err := c.compare(); err != nil {
		return err
	}
	return c.until(hearTime, c.heardAll)
}

// cutAll cuts the power of all hosts and compares the members afterwards.
func (c *Cluster) cutAll() error {
	c.say("all lose their power")
	for _, h := range c.hosts {
		if h.up {
			h.end(disk.LoseAll{})
		}
	}
	for _, h := range c.hosts {
		h.start()
	}
	return c.settle()
}

// hearTime is how long watchers may need to get all their events when the cluster is idle.
const hearTime = 30 * time.Second

// restTime is how long a cluster may need to become idle. Active faults, elections and requests end within it.
const restTime = 90 * time.Second

func (c *Cluster) converge() error {
	return c.until(restTime, func() bool {
		for _, cl := range c.clients {
			if cl.open != nil {
				return false
			}
		}
		lead := c.byID[c.leader]
		if c.active > 0 || c.calls > 0 || lead == nil {
			return false
		}
		gone, ok := c.dismissed()
		if !ok {
			return false
		}
		for _, h := range gone {
			c.leave(h)
		}
		for _, h := range c.hosts {
			if h.gone {
				continue
			}
			if !h.up || !h.served || h.paused > 0 {
				return false
			}
			s := h.core.Status()
			if s.Leader != c.leader || s.Applied != c.model.Index || s.Commit != s.Applied || h.data.Log.Last().Index != s.Applied {
				return false
			}
		}
		return true
	})
}

// compare compares every member with the model, including a sample of old revisions.
func (c *Cluster) compare() error {
	var members string
	for _, h := range c.hosts {
		if h.gone {
			continue
		}
		now := fmt.Sprint(h.machine.View().Members.Members)
		if members == "" {
			members = now
		}
		if now != members {
			return fmt.Errorf("host %d, in the end, knows the members %s, and another %s", h.id, now, members)
		}
		if err := verify(h.machine.View(), c.model); err != nil {
			return fmt.Errorf("host %d, in the end: %w", h.id, err)
		}
		c.checkHash(h)
	}
	return c.err
}

func (c *Cluster) close() error {
	for _, h := range c.hosts {
		if h.up {
			h.stop()
		}
	}
	return c.err
}

// state describes the state of all members, for errors.
func (c *Cluster) state() string {
	s := fmt.Sprintf("the newest applied entry is %d, %d faults are under way, %d callers were not told", c.model.Index, c.active, c.calls)
	for _, h := range c.hosts {
		s += fmt.Sprintf("; host %d: up %v, serves %v, paused %d, gone %v", h.id, h.up, h.served, h.paused, h.gone)
		if h.up {
			st := h.core.Status()
			s += fmt.Sprintf(", leader %d, term %d, commit %d, applied %d, log to %d", st.Leader, st.Term, st.Commit, st.Applied, h.data.Log.Last().Index)
			if h.archive != nil {
				s += fmt.Sprintf(", archive to %d, with a base %v", h.archive.Last(), h.archive.HasBase())
			}
		}
	}
	for _, cl := range c.clients {
		if cl.open != nil {
			s += fmt.Sprintf("; client %d waits for %d", cl.id, cl.open.id)
		}
	}
	for _, l := range c.listeners {
		if !l.heardAll() {
			s += "; " + l.state()
		}
	}
	return s
}

// fail ends the run. Only the first error is kept.
func (c *Cluster) fail(err error) {
	if c.err == nil {
		c.err = err
		c.say("wrong: %v", err)
	}
}

// stamp returns the next position in the history.
func (c *Cluster) stamp() int64 {
	c.stamps++
	return c.stamps
}

// between returns a random duration.
func (c *Cluster) between(least, most time.Duration) time.Duration {
	return least + time.Duration(c.rng.Int64N(int64(most-least)))
}

// say writes a line to the trace, and adds it to the hash.
func (c *Cluster) say(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	c.note(noteLine)
	_, _ = io.WriteString(c.hash, line)
	c.write(line)
}

// tell writes a line to the trace without adding it to the hash.
func (c *Cluster) tell(format string, args ...any) { c.write(fmt.Sprintf(format, args...)) }

// because writes an error to the trace without adding it to the hash. The error may name a file of the
// storage engine, and file numbers depend on the timing of the engine's goroutines.
func (c *Cluster) because(err error) { c.tell("because: %v", err) }

func (c *Cluster) write(line string) {
	if c.trace != nil {
		fmt.Fprintf(c.trace, "%11.6f  %s\n", c.clock.now.Seconds(), line)
	}
}

// Kinds of events that are added to the hash as numbers.
const (
	noteLine = iota
	noteSend
	noteDeliver
	noteLose
	noteFlush
	noteWrite
	noteApply
	noteHash
	noteTold
)

// note adds an event to the hash.
func (c *Cluster) note(what uint64, numbers ...uint64) {
	var b [64]byte
	data := binary.LittleEndian.AppendUint64(b[:0], what)
	data = binary.LittleEndian.AppendUint64(data, uint64(c.clock.now))
	for _, n := range numbers {
		data = binary.LittleEndian.AppendUint64(data, n)
	}
	_, _ = c.hash.Write(data)
}
