package sim

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/raft"
)

// hostStages implements replica.Stages for a host. A task runs after a simulated disk latency,
// unless the member's life ends first.
type hostStages host

// InPlace implements replica.Stages. It is false for a slow disk, which would block the loop.
func (s *hostStages) InPlace() bool { return s.slow == 0 && s.c.rng.IntN(2) == 0 }

// Append implements replica.Stages.
func (s *hostStages) Append(tasks []*raft.Append) {
	h := (*host)(s)
	h.handed = append(h.handed, tasks...)
	if len(h.writing) == 0 {
		h.write()
	}
}

// write starts the append stage with all waiting tasks.
func (h *host) write() {
	h.writing, h.handed = h.handed, nil
	took := h.syncTime()
	h.after(took, func() {
		tasks := h.writing
		h.writing, h.lag = nil, took
		h.c.note(noteWrite, h.id, uint64(len(tasks)))
		h.core.WriteLog(tasks)
		h.lag = 0
		h.wake()
		if len(h.handed) > 0 {
			h.write()
		}
	})
}

// sync runs a sync of the log, and then clears lag, so that the member sees its clock advance by the
// duration of the sync.
func (h *host) sync(sync func() error) error {
	err := sync()
	h.lag = 0
	return err
}

// syncTime returns a random duration for a sync.
func (h *host) syncTime() time.Duration {
	if h.slow > 0 {
		return h.c.between(10*time.Millisecond, 3*time.Second)
	}
	return h.c.between(50*time.Microsecond, 3*time.Millisecond)
}

// Apply implements replica.Stages.
func (s *hostStages) Apply(task *raft.Apply) {
	h := (*host)(s)
	h.entries = append(h.entries, task)
	if len(h.entries) == 1 {
		h.applyNext()
	}
}

// applyNext starts the apply stage with the next tasks.
func (h *host) applyNext() {
	h.after(h.c.between(10*time.Microsecond, 2*time.Millisecond), func() {
		n := (len(h.entries) + 1) / 2 // the loop may run between the batches, and the member may crash
		h.core.ApplyEntries(h.entries[:n]...)
		h.entries = h.entries[n:]
		h.wake()
		if len(h.entries) > 0 {
			h.applyNext()
		}
	})
}

// hash runs the steps of a compaction's hash, each after a simulated disk latency. Entries are applied and snapshots
// are installed in between.
func (h *host) hash(step func() (more bool)) {
	h.after(h.syncTime(), func() {
		if step() {
			h.hash(step)
			return
		}
		h.core.ResumeSweep()
		h.wake()
	})
}

// Prepare implements replica.Stages.
func (s *hostStages) Prepare() { s.core.PrepareLog() }

// hostState implements replica.State for a host: the state machine with checks.
type hostState host

// Apply implements replica.State.
func (s *hostState) Apply(entries []*raftpb.Entry, wanted func(uint64) bool, done func(uint64, any, error)) ([]*raftpb.ConfChange, *raftpb.ConfState, error) {
	h := (*host)(s)
	for _, e := range entries {
		if e.GetIndex() > h.c.model.Index {
			h.c.checkDecision(h, e)
		}
	}
	if err := h.c.model.Apply(entries); err != nil {
		h.c.fail(fmt.Errorf("host %d: %w", h.id, err))
		return nil, nil, err
	}
	h.c.note(noteApply, h.id, entries[0].GetIndex(), uint64(len(entries)))
	changes, conf, err := s.state.Apply(entries, wanted, done)
	if err == nil {
		h.c.checkApplied(h)
		h.stir()
	}
	return changes, conf, err
}

// Durable implements replica.State.
func (s *hostState) Durable() uint64 { return s.machine.Durable() }

// Busy implements replica.State.
func (s *hostState) Busy() bool { return s.c.rng.IntN(8) == 0 }

// Flush implements replica.State. It waits for the flush, because a background flush would end
// at a nondeterministic time.
func (s *hostState) Flush() error { return (*host)(s).writeDown() }

// Sweep implements replica.State.
func (s *hostState) Sweep() (bool, error) { return s.machine.Sweep() }

// Drop implements replica.State.
func (s *hostState) Drop(m *raftpb.SnapshotMetadata) { s.state.Drop(m) }
