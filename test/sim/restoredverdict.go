package sim

import "fmt"

// judge checks the cluster at the end of a run, if a majority is running. A member that follows a leader
// must have the leader's state. A write that was acknowledged after the restore may be missing only if no
// running member has committed it. In addition, a member that had it must have stopped because of
// conflicting logs (see explained).
func (r *restoredRun) judge() error {
	var group []*spot
	up := 0
	for _, s := range r.sites {
		if !s.up {
			r.out.Down++
			continue
		}
		up++
		if s.core.Status().Leader != 0 {
			group = append(group, s)
		}
	}
	if up <= len(r.sites)/2 {
		return nil // nothing is committed any more
	}
	if len(group) < up {
		return fmt.Errorf("%d members run, and %d know a leader: %s", up, len(group), r.state())
	}
	if up == len(r.sites) {
		r.out.Whole++
	}
	if err := r.compare(group); err != nil {
		return err
	}
	there := group[0].keys()
	for _, key := range r.acked {
		if there[key] {
			continue
		}
		r.out.Lost++
		if !r.explained(key) {
			return fmt.Errorf("%s was acknowledged after the restore and is gone, and no stop of a member explains that: %s", key, r.state())
		}
	}
	for _, read := range r.reads {
		for _, key := range read.missing {
			if there[key] {
				return fmt.Errorf("site %d has answered a read without %s, which had been acknowledged", read.site, key)
			}
		}
	}
	return nil
}

// compare compares the members that follow one leader.
func (r *restoredRun) compare(group []*spot) error {
	first, leader := group[0].machine.View(), group[0].core.Status().Leader
	want, err := first.Keys.Hash(0)
	if err != nil {
		return err
	}
	for _, s := range group {
		v := s.machine.View()
		got, err := v.Keys.Hash(0)
		if err != nil {
			return err
		}
		if !s.served || s.core.Status().Leader != leader || v.Applied != first.Applied || got != want {
			return fmt.Errorf("sites %d and %d differ: hashes %+v and %+v: %s", group[0].id, s.id, want, got, r.state())
		}
	}
	return nil
}

// explained reports whether the loss of an acknowledged key is acceptable. That requires two things: at least one
// member that had the key has stopped because of conflicting logs, and no running member has committed the key.
// A running member is allowed to overwrite an entry that it has logged but not committed.
func (r *restoredRun) explained(key string) bool {
	stopped := false
	for _, s := range r.sites {
		if s.up && s.committed[key] != 0 {
			return false
		}
		stopped = stopped || s.why != nil && s.had[key]
	}
	return stopped
}

func (r *restoredRun) state() (all string) {
	for _, s := range r.sites {
		all += fmt.Sprintf("; site %d: up %v, serves %v", s.id, s.up, s.served)
		if s.up {
			st := s.core.Status()
			all += fmt.Sprintf(", leader %d, agrees %v, term %d, commit %d, applied %d, log to %d", st.Leader, st.Agrees, st.Term, st.Commit, st.Applied, s.data.Log.Last().Index)
		} else {
			all += fmt.Sprintf(", stopped: %v", s.why)
		}
	}
	return all
}
