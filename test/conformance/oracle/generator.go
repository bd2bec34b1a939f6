package oracle

import (
	"bytes"
	"math"
	"math/rand/v2"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Generator makes random operations. The same seed and the same answers give the same
// operations.
type Generator struct {
	rng    *rand.Rand
	can    capabilities
	state  *state
	keys   []string
	values []string
	queue  []Operation // generated operations that Next has not returned yet
	// restarts is the average number of operations between two restarts of the tested member; 0
	// for none.
	restarts int
	// sweeping is positive while a compaction may still run in the background of either side.
	// It counts down operations; at 0 a physical compaction is sent, which waits for the
	// earlier one. No hash is requested meanwhile: if no live record is as old as the
	// compaction, 3.4 also hashes records that it has not deleted yet, which can take some 100
	// ms.
	sweeping int
	// waits, if set, makes every compaction physical.
	waits bool
}

// sweptAfter is the number of operations after which most compactions have ended.
const sweptAfter = 500

func newGenerator(seed uint64, can capabilities, s *state, restarts int) *Generator {
	return &Generator{rng: rand.New(rand.NewPCG(seed, 0)), can: can, state: s, keys: keys(), values: values(), restarts: restarts}
}

// keys returns the keys that operations use. There are few, so that operations often touch the same
// key. They share prefixes, and include the lowest possible key and keys of 0xff bytes.
func keys() []string {
	k := []string{"\x00", "\x00\x00", "a", "a\x00", "a\xff", "b", "b/", "z", "\xfe", "\xff", "\xff\x00", "\xff\xff"}
	for _, dir := range []string{"a/", "b/", "c/"} {
		for _, name := range []string{"0", "1", "2", "3", "4", "5", "6", "7"} {
			k = append(k, dir+name)
		}
	}
	return k
}

// values returns the values that operations use. There are few, so that sorting by value has ties.
func values() []string {
	return []string{"", "\x00", "a", "b", "ba", "c", "value", "\xff\xfe", "a value of some length", strings.Repeat("x", 2000)}
}

// Next returns the next operation.
func (g *Generator) Next() Operation {
	if len(g.queue) == 0 {
		g.queue = g.make()
	}
	op := g.queue[0]
	g.queue = g.queue[1:]
	return op
}

func (g *Generator) make() []Operation {
	if g.sweeping > 0 {
		g.sweeping--
		if g.sweeping == 0 {
			return one(g.swept())
		}
	}
	if g.restarts > 0 && g.rng.IntN(g.restarts) == 0 {
		return []Operation{restart()}
	}
	switch n := g.rng.IntN(1000); {
	case n < 360:
		return one(Operation{g.txn()})
	case n < 580:
		return one(Operation{g.put()})
	case n < 640:
		return one(Operation{g.deleteRange()})
	case n < 680:
		return one(g.invalid())
	case n < 681:
		return one(g.large())
	case n < 682 && g.sweeping == 0:
		return g.wipe()
	case n < 685 && g.can.compact && g.sweeping == 0:
		return g.compaction()
	case n < 710 && g.can.hashKV && g.sweeping == 0:
		return one(g.hashKV())
	case n < 740 && g.can.lease:
		return one(g.lease())
	}
	return one(Operation{g.rangeKeys(anyRange)})
}

func one(op Operation) []Operation { return []Operation{op} }

// chance returns true with this probability in percent.
func (g *Generator) chance(percent int) bool { return g.rng.IntN(100) < percent }

func pick[T any](g *Generator, of ...T) T { return of[g.rng.IntN(len(of))] }

func (g *Generator) key() []byte   { return []byte(pick(g, g.keys...)) }
func (g *Generator) value() []byte { return []byte(pick(g, g.values...)) }

// end returns a range_end for key: none, prefix, from-key, the next key, any, or an inverted
// one.
func (g *Generator) end(key []byte) []byte {
	switch n := g.rng.IntN(100); {
	case n < 35:
		return nil
	case n < 55:
		return prefixEnd(key[:1+g.rng.IntN(len(key))])
	case n < 70:
		return []byte{0}
	case n < 75:
		return append(bytes.Clone(key), 0)
	}
	return g.key() // inverted half of the time
}

// prefixEnd returns the range_end of a prefix.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] < 0xff {
			end[i]++
			return end[:i+1]
		}
	}
	return []byte{0}
}

// rangeKind describes which options a range may use, given the request that contains it.
type rangeKind struct {
	// stable: the request writes nothing, so the same range can be requested again, which the
	// comparison of sorted answers may need.
	stable bool
	// strange: an invalid sort order is allowed. Only 3.4 accepts it, so a request that also wrote would
	// make the two stores diverge.
	strange bool
}

var (
	anyRange   = rangeKind{stable: true, strange: true}
	amongWrite = rangeKind{}
)

func (g *Generator) rangeKeys(kind rangeKind) *pb.RangeRequest {
	r := &pb.RangeRequest{Key: g.key(), Revision: g.readRevision()}
	r.RangeEnd = g.end(r.Key)
	if g.chance(10) { // all keys, so that there is something to sort
		r.Key, r.RangeEnd = []byte{0}, []byte{0}
	}
	r.Serializable = g.chance(30)
	r.KeysOnly = g.chance(20)
	r.CountOnly = g.chance(10)
	switch n := g.rng.IntN(100); {
	case n < 30:
		r.Limit = 1 + g.rng.Int64N(12)
	case n < 33:
		r.Limit = pick[int64](g, -1, -5, math.MinInt64, math.MaxInt64, 1000)
	}
	if g.chance(50) {
		r.SortOrder = pb.RangeRequest_SortOrder(g.rng.IntN(3))
		r.SortTarget = pb.RangeRequest_SortTarget(g.rng.IntN(5))
	}
	if kind.strange && g.chance(1) {
		r.SortOrder = pick[pb.RangeRequest_SortOrder](g, 3, -1, 77)
	}
	for _, bound := range []*int64{&r.MinModRevision, &r.MaxModRevision, &r.MinCreateRevision, &r.MaxCreateRevision} {
		if g.chance(7) {
			*bound = g.bound()
		}
	}
	if r.SortTarget != pb.RangeRequest_KEY && !kind.stable {
		r.Limit, r.KeysOnly = 0, false
	}
	return r
}

// bound returns a revision for a range filter, usually one of the last 200.
func (g *Generator) bound() int64 {
	if g.chance(10) {
		return pick(g, -1, 1, g.state.revision, g.state.revision+1, math.MaxInt64, math.MinInt64)
	}
	return max(0, g.state.revision-g.rng.Int64N(200))
}

// readRevision returns the revision for a read. A little over half the time it is 0, the latest.
// Otherwise it is a past, current, future or negative revision, or one at or below the compacted
// revision.
func (g *Generator) readRevision() int64 {
	now, compacted := g.state.revision, g.state.compacted
	switch n := g.rng.IntN(100); {
	case n < 55:
		return 0
	case n < 75: // one of the last revisions
		return max(1, now-g.rng.Int64N(50))
	case n < 88: // any remaining revision
		low := max(1, compacted)
		return low + g.rng.Int64N(now-low+1)
	case n < 90:
		return now
	case n < 92:
		return max(0, compacted)
	case n < 94:
		return max(0, compacted-1-g.rng.Int64N(100))
	case n < 96:
		return now + 1 + g.rng.Int64N(3)
	case n < 97:
		return pick[int64](g, math.MaxInt64, math.MinInt64)
	}
	return -1 - g.rng.Int64N(3)
}

func (g *Generator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Value: g.value(), PrevKv: g.chance(40)}
	switch n := g.rng.IntN(100); {
	case n < 8:
		r.IgnoreValue, r.Value = true, nil
	case n < 14:
		r.IgnoreLease = true
	case n < 16:
		r.IgnoreLease, r.IgnoreValue, r.Value = true, true, nil
	case n < 18:
		r.Lease = pick[int64](g, 999, -1, math.MaxInt64) // unknown leases
	case n < 35 && g.can.lease:
		r.Lease = g.leaseID()
	}
	return r
}

// deleteRange mostly deletes few keys, so that the store does not become empty.
func (g *Generator) deleteRange() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: g.key(), PrevKv: g.chance(40)}
	switch n := g.rng.IntN(100); {
	case n < 5:
		r.RangeEnd = g.end(r.Key)
	case n < 15:
		r.Key, r.RangeEnd = []byte(pick(g, "\xfe", "\xff", "z", "c/6")), []byte{0}
	case n < 30:
		r.Key, r.RangeEnd = []byte("c/"), []byte(pick(g, "c/2", "c/4", "b/", "c0"))
	case n < 40:
		r.RangeEnd = append(bytes.Clone(r.Key), 0)
	}
	return r
}

// wipe deletes every key, and requests ranges and hashes of the empty store.
func (g *Generator) wipe() []Operation {
	ops := []Operation{{&pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: g.chance(50)}}}
	look := func(at int64) {
		ops = append(ops, Operation{&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: at}})
		if g.can.hashKV && g.comparable(at) {
			ops = append(ops, Operation{&pb.HashKVRequest{Revision: at}})
		}
	}
	last := g.state.revision // a revision with keys
	look(0)
	look(last)
	if g.can.compact && g.chance(50) {
		ops = append(ops, Operation{&pb.CompactionRequest{Revision: last + g.rng.Int64N(2), Physical: true}})
		look(0)
		look(last + 1)
		ops = append(ops, Operation{g.put()})
		look(0)
		look(last + 1)
	}
	return ops
}

// leaseID returns one of few IDs. The lease may exist or not.
func (g *Generator) leaseID() int64 { return 1 + g.rng.Int64N(4) }

// lease grants a lease that outlives the run, or revokes one.
func (g *Generator) lease() Operation {
	if g.chance(60) {
		return Operation{&pb.LeaseGrantRequest{ID: g.leaseID(), TTL: 100_000_000}}
	}
	return Operation{&pb.LeaseRevokeRequest{ID: g.leaseID()}}
}

// compaction returns a compaction with HashKV requests around it. The hash at the compaction's
// revision is requested first, because the cached hash must be the same afterwards.
func (g *Generator) compaction() []Operation {
	now, compacted := g.state.revision, g.state.compacted
	r := &pb.CompactionRequest{Revision: now - g.rng.Int64N(200), Physical: g.waits || g.chance(85)}
	switch {
	case g.chance(25):
		r.Revision = pick(g, compacted, compacted-1, now, now+1, math.MaxInt64, math.MinInt64, -1, 0)
	case r.Revision <= compacted:
		r.Revision = now
	}
	if r.Revision == 0 && compacted < 0 {
		r.Revision = -1 // avoids a bug of 3.7; see versions.md
	}
	if !r.Physical {
		g.sweeping = sweptAfter
	}
	ops := []Operation{{r}}
	if g.can.hashKV {
		hash := Operation{&pb.HashKVRequest{Revision: r.Revision}}
		taken := r.Revision > compacted && r.Revision <= now
		if taken {
			ops = []Operation{hash, {r}}
		}
		if r.Physical {
			ops = append(ops, Operation{&pb.HashKVRequest{}})
		}
		if r.Physical && taken {
			ops = append(ops, hash)
		}
	}
	return ops
}

// swept returns a physical compaction, which waits for the one in the background. If there is no
// revision to compact, it returns a put instead, and the compaction follows as the next operation.
func (g *Generator) swept() Operation {
	if g.state.revision <= g.state.compacted {
		g.sweeping = 1 // there must be a revision to compact
		return Operation{g.put()}
	}
	return Operation{&pb.CompactionRequest{Revision: max(1, g.state.compacted+1), Physical: true}}
}

func (g *Generator) hashKV() Operation {
	r := &pb.HashKVRequest{Revision: g.readRevision()}
	if !g.comparable(r.Revision) {
		r.Revision = 0
	}
	return Operation{r}
}

// comparable reports whether the answers to HashKV at a revision can be compared. 3.4 refuses
// the compacted revision, so that hash must have been recorded before the compaction.
func (g *Generator) comparable(revision int64) bool {
	return revision != g.state.compacted || g.state.atCompaction[revision] != nil
}
