package peer

import (
	"errors"
	"slices"
	"sync"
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

var errSuperseded = errors.New("peer: the leader of a later term sends a snapshot")

// begin interrupts the snapshots of earlier terms, and blocks until they have ended. A member stores one snapshot
// at a time, so the open connection of a failed leader would otherwise block the next leader for timing.bulk.
// The caller must call end.
func (rs *receptions) begin(term uint64, body *patient) (end func()) {
	own := &reception{term: term, body: body, done: make(chan struct{})}
	rs.mu.Lock()
	others := slices.Clone(rs.running)
	rs.running = append(rs.running, own)
	rs.mu.Unlock()
	for _, r := range others {
		if r.term < term {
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
