package server

// hashQueue passes the hash of a compaction from the raft loop to routineHash. Its capacity is 1.
type hashQueue chan func() (more bool)

// put implements machine.Options.Hash.
func (q hashQueue) put(step func() (more bool)) {
	select {
	case <-q: // the hash of a state that a snapshot has replaced
	default:
	}
	q <- step
}

// routineHash computes the hashes of compactions. They read records. On the raft loop, each read from a slow
// disk would delay writes and heartbeats.
func (m *Member) routineHash() {
	for {
		select {
		case step := <-m.hashes:
			for rest := m.pace(); !m.stopping() && step(); {
				rest()
			}
			m.replica.ResumeSweep()
		case <-m.stopTicks:
			return
		}
	}
}

// stopping reports whether the background routines have to end.
func (m *Member) stopping() bool {
	select {
	case <-m.stopTicks:
		return true
	default:
		return false
	}
}
