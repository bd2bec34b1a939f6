package machine

import (
	"fmt"

	"etcd.alt/api/etcdserverpb"
)

// sweepVersions is how many versions one Sweep usually processes. This is about a millisecond of work, during which no
// entry can be applied.
const sweepVersions = 500

// sweep is a compaction that is not swept yet, and that a caller waits for.
type sweep struct {
	revision int64
	done     chan struct{}
}

// compact compacts the history. Reads below the revision fail as soon as the batch is
// published. The space is freed later.
func (m *Machine) compact(r *etcdserverpb.CompactionRequest, mine bool, res *Result) error {
	if err := m.keys.Compact(r.Revision); err != nil {
		return err
	}
	if m.options.Compaction != nil {
		m.options.Compaction(r.Revision, false)
	}
	if mine {
		s := sweep{r.Revision, make(chan struct{})}
		m.sweeps = append(m.sweeps, s)
		res.Swept = s.done
	}
	return nil
}

// SweepDue reports whether Sweep has work. It must not run concurrently with Apply or Sweep.
func (m *Machine) SweepDue() bool {
	return (len(m.sweeps) > 0 || m.keys.SweepDue()) && !m.keys.AwaitsHash()
}

// Sweep deletes a part of the garbage of compactions, and reports whether there is more to do
// now. Garbage that a reader still needs stays until a later call. It must not run concurrently
// with Apply.
func (m *Machine) Sweep() (more bool, err error) {
	if !m.SweepDue() {
		return false, nil
	}
	if m.options.Hash != nil {
		if step := m.keys.DetachHash(); step != nil {
			m.options.Hash(step)
		}
	}
	before := m.keys.Swept()
	b := m.store.NewBatch()
	defer b.Discard()
	if more, err = m.keys.Sweep(b, sweepVersions); err != nil {
		return false, fmt.Errorf("machine: sweep: %w", err)
	}
	if b.Len() > 0 {
		if err := b.Commit(); err != nil {
			return false, fmt.Errorf("machine: sweep: %w", err)
		}
	}
	after := m.keys.Swept()
	if after.Compactions > before.Compactions && m.options.Compaction != nil {
		m.options.Compaction(m.keys.SweptTo(), true)
	}
	m.tally.SweptRecords += after.Records - before.Records
	m.tally.SweptCompactions += after.Compactions - before.Compactions
	if !m.keys.SweepDue() {
		m.publish(m.View().Applied) // so that readers do not keep deleted versions, and the waiting callers find the memory freed
	}
	for len(m.sweeps) > 0 && m.sweeps[0].revision <= m.keys.SweptTo() {
		close(m.sweeps[0].done)
		m.sweeps = m.sweeps[1:]
	}
	if after.Compactions > before.Compactions || !more && !m.keys.AwaitsHash() {
		m.store.Reclaim()
	}
	return more, nil
}
