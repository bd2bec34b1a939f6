package oracle

import (
	"errors"
	"slices"
	"time"
)

// shrinkWithin is the time limit for the search of a shorter history.
const shrinkWithin = 90 * time.Second

// Shrink searches for a short history that still ends in a mismatch, with new members for each
// attempt. It returns the shortest that it finds within the time limit.
func Shrink(c Config, found *Mismatch) *Mismatch {
	best := found
	deadline := time.Now().Add(shrinkWithin)
	try := func(ops []Operation) bool {
		if time.Now().After(deadline) {
			return false
		}
		m := replay(c, ops)
		if m == nil || len(m.History) >= len(best.History) {
			return false
		}
		best = m
		return true
	}
	last := len(found.History) - 1
	writes := slices.DeleteFunc(slices.Clone(found.History[:last]), Operation.readsOnly)
	try(append(writes, found.History[last]))
	for chunk := (len(best.History) + 1) / 2; chunk > 0 && time.Now().Before(deadline); {
		if !dropChunks(chunk, &best, try) {
			chunk /= 2
		}
	}
	return best
}

// dropChunks tries to remove each run of chunk operations, but never the last operation. It
// reports whether any could be removed.
func dropChunks(chunk int, best **Mismatch, try func([]Operation) bool) bool {
	any := false
	for to := len((*best).History) - 1; to > 0; to -= chunk {
		history := (*best).History
		to = min(to, len(history)-1)
		from := max(0, to-chunk)
		any = try(append(slices.Clone(history[:from]), history[to:]...)) || any
	}
	return any
}

// replay runs operations on new members and returns the first mismatch, nil if there is none.
func replay(c Config, ops []Operation) *Mismatch {
	p, err := newPair(c)
	if err != nil {
		return nil
	}
	defer p.close()
	for _, op := range ops {
		_, _, err := p.step(op)
		if m, ok := errors.AsType[*Mismatch](err); ok {
			return m
		}
	}
	return nil
}
