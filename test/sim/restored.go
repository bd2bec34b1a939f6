package sim

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/test/sim/disk"
)

// A run with old copies has three parts:
//
//   1. A cluster works. Members are killed, disconnected and started again, and copies of
//      their disks are made at any time.
//   2. One, several or all members lose their disks and get such copies, of different ages.
//      They start in any order.
//   3. The cluster works again. Each member must then agree with the others, or have stopped
//      with an error that reports the conflict between the logs.
//
// Writes that were acknowledged before the second part may be lost, as with any old copy.
// Writes of the third part are checked.

// Durations of the phases of a run with old copies.
const (
	beforeRestore = 25 * time.Second
	afterRestore  = 40 * time.Second
	restoreRest   = 40 * time.Second
)

// maxCopies is the number of copies of a disk that are kept.
const maxCopies = 5

// RestoredTally has the counters of runs with old copies.
type RestoredTally struct {
	Restored     int // disks that were replaced by an old copy
	Acknowledged int // writes acknowledged after the restore
	Lost         int // of these, writes that the running members lack at the end
	Stopped      int // times that a member stopped because of conflicting logs
	Down         int // members that were down at the end
	Whole        int // clusters in which all members were running and agreed at the end
	Snapshots    int // installed snapshots
}

// restoredRun is the state of one call of RunRestored.
type restoredRun struct {
	rng      *rand.Rand
	clock    clock
	sites    []*spot
	trace    io.Writer
	err      error
	calm     bool // there are no more faults
	quiet    bool // the clients send no new requests
	restored bool
	segment  int64
	writes   int
	acked    []string        // keys that were written and acknowledged after the restore
	reads    []*restoredRead // reads after the restore that missed acknowledged keys
	out      RestoredTally
}

// restoredRead is a linearizable read, with the keys that were acknowledged before it and were
// missing in its answer.
type restoredRead struct {
	site    uint64
	missing []string
}

// RunRestored runs a cluster in which members get old copies of their disks, and returns the
// first error. It writes the trace to trace, which may be nil.
func RunRestored(seed uint64, trace io.Writer) (out RestoredTally, err error) {
	fromSeed(seed, func() {
		r := &restoredRun{rng: rand.New(rand.NewPCG(seed, 0x01dc)), trace: trace, segment: 1 << 20}
		if seed%2 == 1 {
			r.segment = segmentBytes // small, so that the beginning of the log is deleted and snapshots are needed
		}
		if err = unlessPanic(r.run); err != nil {
			err = fmt.Errorf("restored copies, seed %d, at %v: %w", seed, r.clock.now, err)
		}
		out = r.out
	})
	return out, err
}

func (r *restoredRun) run() error {
	size := 3
	if r.rng.IntN(4) == 0 {
		size = 5
	}
	var members []member.Member
	for id := uint64(1); id <= uint64(size); id++ {
		members = append(members, newMember(id))
	}
	for _, m := range members {
		r.sites = append(r.sites, &spot{r: r, id: m.ID, disk: disk.New(), begin: datadir.NewCluster(m.ID, members), committed: map[string]uint64{}})
	}
	for _, s := range r.sites {
		s.start()
	}
	for range clients {
		r.clock.after(r.between(0, time.Second), r.ask)
	}
	r.clock.after(time.Second, r.disturb)
	r.clock.after(time.Second, r.copy)
	steps := []struct {
		most time.Duration
		then func()
	}{
		{beforeRestore, r.restore},
		{afterRestore, r.heal},
		{restoreRest, func() { r.quiet = true }},
		{restoreRest / 4, func() {}},
	}
	for _, step := range steps {
		for end := r.clock.now + step.most; r.err == nil && r.clock.now < end; {
			r.clock.next()()
		}
		if r.err != nil {
			return r.err
		}
		step.then()
	}
	if err := r.judge(); err != nil {
		return err
	}
	for _, s := range r.sites {
		s.end(disk.KeepAll{})
	}
	return nil
}

// disturb kills or disconnects a member from time to time.
func (r *restoredRun) disturb() {
	if r.calm {
		return
	}
	s := r.sites[r.rng.IntN(len(r.sites))]
	pause := r.between(500*time.Millisecond, 6*time.Second)
	switch {
	case !s.up:
	case r.rng.IntN(2) == 0:
		r.say("site %d is killed", s.id)
		s.end(disk.KeepAll{})
		r.clock.after(pause, s.start)
	default:
		r.say("site %d is cut off", s.id)
		s.cut++
		r.clock.after(pause, func() { s.cut-- })
	}
	r.clock.after(r.between(500*time.Millisecond, 5*time.Second), r.disturb)
}

// copy copies a disk from time to time.
func (r *restoredRun) copy() {
	if r.restored {
		return
	}
	s := r.sites[r.rng.IntN(len(r.sites))]
	if len(s.copies) == maxCopies {
		s.copies = slices.Delete(s.copies, 0, 1+r.rng.IntN(maxCopies-1))
	}
	s.copies = append(s.copies, s.disk.CrashImage(disk.KeepAll{}))
	r.say("copy %d of site %d", len(s.copies), s.id)
	r.clock.after(r.between(200*time.Millisecond, 4*time.Second), r.copy)
}

// restore replaces the disks of some members by old copies.
func (r *restoredRun) restore() {
	how := r.rng.Perm(len(r.sites))[:1+r.rng.IntN(len(r.sites))]
	all := r.rng.IntN(2) == 0 // all members are down meanwhile
	for i, s := range r.sites {
		if all || slices.Contains(how, i) {
			s.end(disk.KeepAll{})
			s.away = true
		}
	}
	// The delay lets messages in flight drain first.
	r.clock.after(2*time.Second, func() {
		r.restored = true
		for i, s := range r.sites {
			if slices.Contains(how, i) && len(s.copies) > 0 {
				n := r.rng.IntN(len(s.copies))
				r.say("site %d is given copy %d of %d", s.id, n+1, len(s.copies))
				s.disk, s.tables = s.copies[n], mostTables
				r.out.Restored++
			}
			if s.away {
				s.away = false
				r.clock.after(r.between(0, 12*time.Second), s.start)
			}
		}
	})
}

// heal stops injecting faults, and starts the members that are down.
func (r *restoredRun) heal() {
	r.say("nothing goes wrong from now on")
	r.calm = true
	for _, s := range r.sites {
		s.start()
	}
}

// ask writes a new key, or reads all keys, at a random member.
func (r *restoredRun) ask() {
	r.clock.after(r.between(50*time.Millisecond, time.Second), r.ask)
	s := r.sites[r.rng.IntN(len(r.sites))]
	if !s.served || r.quiet {
		return
	}
	var err error
	if r.rng.IntN(3) == 0 {
		err = s.core.Read(&restoredReader{s: s, known: len(r.acked)})
	} else {
		r.writes++
		w := &restoredWriter{s: s, key: fmt.Sprintf("w%05d", r.writes)}
		id := uint64(r.writes)
		data, merr := (&etcdserverpb.InternalRaftRequest{Header: &etcdserverpb.RequestHeader{ID: id},
			Put: &etcdserverpb.PutRequest{Key: []byte(w.key), Value: make([]byte, r.rng.IntN(200))}}).MarshalVT()
		err = errors.Join(merr, s.core.Propose(id, data, w))
	}
	if err != nil {
		r.fail(fmt.Errorf("site %d refuses a request: %w", s.id, err))
	}
	s.wake()
}

// restoredWriter is the replica.Caller of a write.
type restoredWriter struct {
	s   *spot
	key string
}

// Done implements replica.Caller.
func (w *restoredWriter) Done(_ any, err error) {
	if r := w.s.r; err == nil && r.restored {
		r.say("site %d acknowledges %s", w.s.id, w.key)
		r.acked = append(r.acked, w.key)
		r.out.Acknowledged++
	}
}

// restoredReader is the replica.Caller of a read. known is the number of writes that were
// acknowledged before it.
type restoredReader struct {
	s     *spot
	known int
}

// Done implements replica.Caller.
func (w *restoredReader) Done(_ any, err error) {
	r := w.s.r
	if err != nil || w.known == 0 {
		return
	}
	there := w.s.keys()
	read := &restoredRead{site: w.s.id}
	for _, key := range r.acked[:w.known] {
		if !there[key] {
			read.missing = append(read.missing, key)
		}
	}
	if len(read.missing) > 0 {
		r.reads = append(r.reads, read)
	}
}

func (r *restoredRun) fail(err error) {
	if r.err == nil {
		r.err = err
		r.say("wrong: %v", err)
	}
}

func (r *restoredRun) say(format string, args ...any) {
	if r.trace != nil {
		fmt.Fprintf(r.trace, "%11.6f  %s\n", r.clock.now.Seconds(), fmt.Sprintf(format, args...))
	}
}

func (r *restoredRun) between(least, most time.Duration) time.Duration {
	return least + time.Duration(r.rng.Int64N(int64(most-least)))
}
