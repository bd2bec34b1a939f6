package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
	"etcd.alt/test/sim/disk"
)

// A snapshot is sent separately from raft messages. The state is read at the sender and
// received on the disk of the destination; then the MsgSnap is delivered there. The sender gets
// one report of the result.

// Odds of the faults of a transfer: one in this many snapshots has the fault.
const (
	cutOdds   = 6 // the transfer is interrupted
	spoilOdds = 8 // a bit is changed
)

// A power cut interrupts one in interruptOdds installs. installCalls is roughly the number of
// calls that modify the disk during an install.
const (
	interruptOdds = 3
	installCalls  = 40
)

// sendSnapshot starts the transfer of a snapshot.
func (n *network) sendSnapshot(from *host, m *raftpb.Message, data []byte) {
	c, l := n.c, link{from.id, m.GetTo()}
	from.after(c.between(time.Millisecond, 50*time.Millisecond), func() {
		archive, err := from.readSnapshot(m)
		if err != nil {
			c.say("host %d has no snapshot for host %d", l.from, l.to)
			c.because(err)
			from.snapshotSent(l.to, false)
			return
		}
		spoiled := c.spoil(&archive)
		life, took := from.life, c.between(time.Millisecond, 500*time.Millisecond)
		c.clock.after(n.delay(l)+took, func() {
			ok := n.deliverSnapshot(l, m, data, archive, spoiled)
			c.clock.after(c.between(time.Millisecond, 100*time.Millisecond), func() {
				from.in(life, func() { from.snapshotSent(l.to, ok) })
			})
		})
	})
}

func (h *host) readSnapshot(m *raftpb.Message) ([]byte, error) {
	r, err := h.state.Open(m.GetSnapshot().GetMetadata())
	if err != nil {
		return nil, err
	}
	archive, err := io.ReadAll(r)
	return archive, errors.Join(err, r.Close())
}

// snapshotSent reports the result to the sender.
func (h *host) snapshotSent(to uint64, ok bool) {
	h.core.ReportSnapshot(to, ok)
	h.wake()
}

// spoil sometimes truncates a snapshot or flips a bit in it, and reports whether it did.
func (c *Cluster) spoil(archive *[]byte) bool {
	switch {
	case c.rng.IntN(cutOdds) == 0:
		*archive = (*archive)[:c.rng.IntN(len(*archive))]
	case c.rng.IntN(spoilOdds) == 0:
		(*archive)[c.rng.IntN(len(*archive))] ^= 1 << c.rng.IntN(8)
	default:
		return false
	}
	return true
}

// deliverSnapshot delivers a snapshot, and reports whether the destination accepted it.
func (n *network) deliverSnapshot(l link, sent *raftpb.Message, data, archive []byte, spoiled bool) bool {
	to, meta := n.c.byID[l.to], sent.GetSnapshot().GetMetadata()
	if n.cut[l] > 0 || !to.up || to.paused > 0 || to.damaged != "" {
		n.c.say("a snapshot at entry %d does not reach host %d", meta.GetIndex(), l.to)
		return false
	}
	err := to.state.Receive(meta, bytes.NewReader(archive))
	switch {
	case err == nil && to.machine.View().Applied >= meta.GetIndex():
		n.c.say("host %d has the snapshot at entry %d already", l.to, meta.GetIndex())
	case err == nil && spoiled:
		n.c.fail(fmt.Errorf("host %d takes a snapshot at entry %d that was spoiled on its way", l.to, meta.GetIndex()))
		return false
	case err != nil && !spoiled:
		n.c.say("host %d cannot take a snapshot at entry %d", l.to, meta.GetIndex())
		n.c.because(err)
		return false
	case err != nil:
		n.c.say("host %d refuses a spoiled snapshot at entry %d", l.to, meta.GetIndex())
		return false
	}
	n.c.say("host %d has received a snapshot at entry %d", l.to, meta.GetIndex())
	n.hand(to, data)
	return true
}

// errNoSpace is the error of a full disk. A host with a damaged disk also returns it instead of copying
// the store, like production code, which checks for space first.
var errNoSpace = errors.New("no space left on device")

// Checkpoint implements replica.Stages.
func (s *hostStages) Checkpoint() {
	h := (*host)(s)
	h.after(h.syncTime(), func() {
		h.core.MakeCheckpoint()
		h.wake()
	})
}

// Install implements replica.Stages.
func (s *hostStages) Install(task *raft.Append) {
	h := (*host)(s)
	h.installing = task
	h.after(h.syncTime(), func() {
		if h.damaged == "" && h.c.rng.IntN(interruptOdds) == 0 {
			h.interrupt()
			h.end(h.c.loss())
			h.c.clock.after(h.c.between(300*time.Millisecond, 3*time.Second), h.start)
			return
		}
		h.installing = nil
		h.core.InstallSnapshot(task)
		h.wake()
	})
}

// interrupt runs the pending snapshot install, if there is one. To simulate a power cut, it makes all
// changes to the disk fail after a random number of calls. The member must be ended afterwards.
func (h *host) interrupt() {
	if h.installing == nil {
		return
	}
	left := h.c.rng.IntN(installCalls)
	h.c.out.Faults["power cut of an install"]++
	h.c.say("host %d installs a snapshot, and after %d calls on its disk the power is gone", h.id, left)
	h.c.out.Interrupted++
	h.dying = true
	h.disk.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRead || op == disk.OpOpen {
			return nil
		}
		// The stores clean up on goroutines of their own, at nondeterministic times. So
		// calls in their directories do not count.
		if !strings.Contains(path, "/store-") {
			left--
		}
		if left >= 0 {
			return nil
		}
		return errors.New("the power is gone")
	})
	h.core.InstallSnapshot(h.installing)
}

// Checkpoint implements replica.State.
func (s *hostState) Checkpoint() (*raftpb.SnapshotMetadata, error) {
	if s.damaged != "" {
		return nil, errNoSpace
	}
	// A checkpoint begins with a flush.
	if err := (*host)(s).writeDown(); err != nil {
		return nil, err
	}
	s.tables++
	m, err := s.state.Checkpoint()
	if err == nil {
		s.c.say("host %d has a copy of its state at entry %d", s.id, m.GetIndex())
	}
	return m, err
}

// Discard implements replica.State.
func (s *hostState) Discard(index uint64) { s.state.Discard(index) }

// Install implements replica.State.
func (s *hostState) Install(m *raftpb.SnapshotMetadata) error {
	(*host)(s).noteSnapshot(m.GetIndex())
	err := s.state.Install(m)
	s.tables = mostTables // the number of tables in the received store is unknown
	if err == nil && !s.dying {
		s.c.out.Snapshots++
		s.c.say("host %d has installed a snapshot at entry %d", s.id, m.GetIndex())
		s.c.checkView((*host)(s))
		s.c.checkHash((*host)(s))
		if s.state.Watch.Stats().Watchers > 0 {
			s.c.out.Watch.Replaced++
		}
		(*host)(s).stir()
	}
	return err
}
