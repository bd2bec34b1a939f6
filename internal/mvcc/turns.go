package mvcc

import "context"

// fewTurns is how many lists may read the disk at the same time, unless GOMAXPROCS is higher. So a thousand lists
// do not delay all other reads.
const fewTurns = 4

// aheadRecords limits the records that a list requests ahead. With objects of 5 KB, one list then loads the disk like fewTurns lists.
const aheadRecords = 48

// turnReader reads the successive parts of a pinned listing, each in a turn of its own.
//
// If its records are large, a part has only a few. So if most records of a part were only on the disk, the reader requests a Window of the
// following ones. Unlike a ReadAhead, it ignores the waits of other calls: a request costs a system call for each record.
type turnReader struct {
	*Listing
	passed    int  // the records of all parts so far
	requested int  // the records up to the end of the last window
	onDisk    bool // since the last window, most records of a part were only on the disk
}

// read reads the next part. cold has its records that are not cached, as for readCold. If there are any, read waits for a turn.
// If the channel of InTurn is closed first, it returns context.Canceled.
func (r *turnReader) read(part []found, cold []*found) error {
	r.passed += len(part)
	if len(cold) == 0 {
		return nil
	}
	k := r.view.keyspace
	select {
	case k.turns <- struct{}{}:
		defer func() { <-k.turns }()
	case <-r.done:
		return context.Canceled
	}
	r.beginRead()
	mayMiss := len(cold)
	if beyond := r.passed - r.requested; beyond > 0 { // the last window may have covered the rest of the part
		mayMiss = min(mayMiss, beyond)
	}
	// Several lists keep the disk busy anyway. If it limits its requests per second, more would only delay the syncs of the raft log.
	if r.onDisk && r.passed > r.requested && len(k.turns) == 1 {
		var w Window
		r.onDisk, r.requested = false, r.passed+w.addListing(r.Listing, r.passed, part[len(part)-1].key, aheadRecords)
		w.request(k.store)
	}
	onDisk, err := k.readCold(cold)
	r.onDisk = r.onDisk || 2*onDisk > mayMiss
	return err
}
