package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// patience limits the search for an order. A timeout is a failure.
const patience = time.Minute

// linearizable checks with Porcupine that the operations, except serializable reads, are linearizable.
func (l *Ledger) linearizable(answered, late []*Op) error {
	all := slices.Clone(late)
	for _, o := range answered {
		if o.Kind != Stale {
			all = append(all, o)
		}
	}
	if len(all) == 0 {
		return nil
	}
	slices.SortStableFunc(all, inOrder)
	start := content{revision: all[0].Revision}
	if all[0].writes() {
		start.revision--
	}
	start.kvs = slices.DeleteFunc(l.List("", start.revision), func(kv KV) bool {
		return !slices.ContainsFunc(all, func(o *Op) bool { return o.covers(kv.Key) })
	})
	model := keyspace
	model.Init = func() any { return start }
	switch porcupine.CheckOperationsTimeout(model, sharpen(all), patience) {
	case porcupine.Ok:
		return nil
	case porcupine.Illegal:
		return fmt.Errorf("the history of %d operations is not linearizable", len(all))
	}
	return fmt.Errorf("no order of %d operations was found within %v", len(all), patience)
}

// inOrder compares operations by revision; the write of a revision comes first.
func inOrder(a, b *Op) int {
	switch {
	case a.Revision != b.Revision:
		return cmp.Compare(a.Revision, b.Revision)
	case a.writes() != b.writes():
		return cmp.Compare(b.rank(), a.rank())
	}
	return cmp.Compare(a.Call, b.Call)
}

func (o *Op) rank() int {
	if o.writes() {
		return 1
	}
	return 0
}

// sharpen converts ordered operations for Porcupine, and narrows their times. An operation with
// a revision comes after the write that has made this revision. That write comes after all
// answers with lower revisions, and so after their calls. sharpen therefore moves calls to
// later times. The calls are then in the order of the revisions, and the search, which tries
// operations in the order of their calls, rarely backtracks. If no time would be left for
// an operation, its call is not moved, and the search fails. Times are scaled by the number of
// operations, so that each call gets a distinct time.
func sharpen(all []*Op) []porcupine.Operation {
	n := int64(len(all))
	var ops []porcupine.Operation
	var written, latest int64 // the latest call time of a write, and of any operation
	for i, o := range all {
		if o.writes() {
			written = max(written, latest, o.Call)
		}
		call, ret := max(o.Call, written), o.Return
		latest = max(latest, call)
		if o.Outcome == Unknown {
			ret = Never / n
		}
		if call > ret {
			call = o.Call
		}
		ops = append(ops, porcupine.Operation{ClientId: o.Client, Input: o, Call: call*n + int64(i), Return: ret*n + n})
	}
	return ops
}

// writes reports whether the operation created its revision. If the outcome is unknown, the operation must
// be one that took effect.
func (o *Op) writes() bool { return o.Outcome == Unknown || o.changes() }

// content has the keys at a revision.
type content struct {
	revision int64
	kvs      []KV // ascending by key
}

// keyspace is the model of the keys, without the initial content.
var keyspace = porcupine.Model{
	Step: func(state, input, _ any) (bool, any) {
		next, ok := state.(content).step(input.(*Op))
		return ok, next
	},
	Equal: func(a, b any) bool {
		x, y := a.(content), b.(content)
		return x.revision == y.revision && slices.Equal(x.kvs, y.kvs)
	},
}

// step executes an operation, and reports whether its answer is possible in state c.
func (c content) step(o *Op) (content, bool) {
	i, there := slices.BinarySearchFunc(c.kvs, o.Key, func(kv KV, key string) int { return strings.Compare(kv.Key, key) })
	var before []KV
	if there {
		before = c.kvs[i : i+1]
	}
	next := c
	if o.writes() {
		next = c.apply(o, i, there)
	}
	if next.revision != o.Revision {
		return c, false
	}
	if o.Outcome == Unknown {
		return next, o.Kind != Swap || o.Expected == modification(before)
	}
	switch o.Kind {
	case Swap:
		if o.Succeeded {
			return next, o.Expected == modification(before)
		}
		return c, o.Expected != modification(before) && slices.Equal(before, o.Found)
	case Delete:
		return next, o.Succeeded == there && slices.Equal(before, o.Found)
	}
	if o.Prefix {
		before = nil
		for _, kv := range c.kvs {
			if strings.HasPrefix(kv.Key, o.Key) {
				before = append(before, kv)
			}
		}
	}
	return next, slices.Equal(before, o.Found)
}

func modification(before []KV) int64 {
	if len(before) == 0 {
		return 0
	}
	return before[0].Mod
}

// apply returns the content after a write. i is the index of the key, or its place if it does
// not exist.
func (c content) apply(o *Op, i int, there bool) content {
	next := content{c.revision + 1, slices.Clone(c.kvs)}
	switch {
	case o.Kind == Delete && there:
		next.kvs = slices.Delete(next.kvs, i, i+1)
	case o.Kind == Delete:
		return c
	case there:
		next.kvs[i].Value, next.kvs[i].Mod = o.Value, next.revision
		next.kvs[i].Version++
	default:
		next.kvs = slices.Insert(next.kvs, i, KV{o.Key, o.Value, next.revision, next.revision, 1})
	}
	return next
}
