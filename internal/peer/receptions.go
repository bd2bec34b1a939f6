package peer

import (
	"errors"
	"slices"
	"sync"
	"time"
)

// receptions has the snapshots that are being received. It is safe for concurrent use.
type receptions struct {
	mu      sync.Mutex
	running []*reception
}

type reception struct {
	term uint64 // of the sender
	body *patient
	done chan struct{}
}

var errSuperseded = errors.New("peer: the leader sends another snapshot")

// begin interrupts other snapshots, and blocks until they have ended. A member stores one snapshot at a time, so
// a dead connection would otherwise block the leader for timing.bulk. The caller must call end.
//
// A snapshot of an earlier term is always interrupted. One of the same term must have waited for bytes longer than stalled:
// the leader answers each failure with another snapshot, so its transfers could interrupt each other for ever.
func (rs *receptions) begin(term uint64, body *patient, stalled time.Duration) (end func()) {
	own := &reception{term: term, body: body, done: make(chan struct{})}
	rs.mu.Lock()
	others := slices.Clone(rs.running)
	rs.running = append(rs.running, own)
	rs.mu.Unlock()
	for _, r := range others {
		if r.term < term || r.term == term && r.body.waited() > stalled {
			r.body.end(errSuperseded)
			<-r.done
		}
	}
	return func() {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.running = slices.DeleteFunc(rs.running, func(r *reception) bool { return r == own })
		close(own.done)
	}
}
