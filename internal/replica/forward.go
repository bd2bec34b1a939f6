package replica

import "slices"

// A leader drops the proposals of other members if too many entries are uncommitted, and their clients time out.
// The transport does the same if too many messages wait. So a follower limits the proposals that it has forwarded and
// not yet applied. Further proposals wait in its inbox.

const (
	// maxForwardedBytes limits their size. The leader accepts as much from each of four followers.
	maxForwardedBytes = 16 << 20
	// maxForwardedBatches limits their messages to half of the transport's queue. One more is sent at each tick,
	// because the others may have been lost with a connection.
	maxForwardedBatches = 2048
)

// forwarded has the batches that were forwarded in one term, and may be unanswered.
type forwarded struct {
	term    uint64
	batches []forwardedBatch
	bytes   int
	calls   int   // the number of unanswered calls when batches was last pruned; -1 after add
	addedAt int64 // tick of the last batch
}

type forwardedBatch struct {
	last  uint64 // the ID of its last proposal
	bytes int
}

// add counts a batch that was forwarded in a term.
func (f *forwarded) add(term uint64, now int64, batch []proposal) {
	bytes := 0
	for _, p := range batch {
		bytes += len(p.data)
	}
	if f.term != term {
		*f = forwarded{term: term}
	}
	f.batches = append(f.batches, forwardedBatch{batch[len(batch)-1].id, bytes})
	f.bytes += bytes
	f.addedAt, f.calls = now, -1
}

// forwardsTooMuch reports whether the unanswered batches have reached a limit. Those of an earlier term do
// not count, because they may be lost.
func (r *Core) forwardsTooMuch() bool {
	f := &r.forwarded
	if f.bytes <= maxForwardedBytes && len(f.batches) < maxForwardedBatches {
		return false
	}
	if f.term != r.c.Node.Status().Term {
		*f = forwarded{}
	}
	f.prune(r.calls)
	return f.bytes > maxForwardedBytes || len(f.batches) >= maxForwardedBatches && f.addedAt == r.now
}

// prune removes the answered batches.
func (f *forwarded) prune(calls *calls) {
	n := calls.len()
	if n == f.calls {
		return // no call was answered since
	}
	f.calls = n
	f.batches = slices.DeleteFunc(f.batches, func(b forwardedBatch) bool {
		over := !calls.has(b.last)
		if over {
			f.bytes -= b.bytes
		}
		return over
	})
}
