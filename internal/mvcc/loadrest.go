package mvcc

import (
	"context"
	"strings"
	"sync/atomic"

	"etcd.alt/internal/store"
)

// bulkBytes returns about the most memory that a version takes while it is loaded through pages. Its key may be in a page,
// in a leaf, and in a Move or a tombstone. In the finished index, an old version takes only 64 bytes.
func bulkBytes(key []byte) int64 { return 160 + 3*int64(len(key)) }

// allowanceStep is how many bytes an allowance takes from its pool at once, so that readers seldom contend for it.
const allowanceStep = 256 << 10

// allowance is one reader's access to a pool of bytes.
type allowance struct {
	pool *atomic.Int64
	own  int64
}

// take reports whether n more bytes are available, and takes them.
func (a *allowance) take(n int64) bool {
	if a.own < n {
		step := max(n, allowanceStep)
		a.own += step + max(min(a.pool.Add(-step), 0), -step)
	}
	a.own -= n
	return a.own >= 0
}

// insertRest adds the versions from a revision on to the index, one at a time, as their writes did. That is slower than
// pages, but needs no memory beside the index. So a member can start in the memory in which it has run.
func (u *Update) insertRest(ctx context.Context, from store.Revision) error {
	u.moves = nil
	err := eachEntry(ctx, u.keyspace.store, from, store.Revision{}, func(rev store.Revision, entry []byte, tombstone bool) error {
		key, v, err := decodeEntry(entry, rev, tombstone)
		if err == nil {
			u.insertVersion(view(key), v)
		}
		return err
	})
	if err != nil {
		return err
	}
	u.garbage.written = 0
	u.moves = appendLeased(nil, u.keyspace.writer.publish(u.revision).root) // the moves share the keys, so these must not change
	return nil
}

// insertVersion makes v the newest version of key. The key is copied. After a compaction, the first version of a key may be
// a tombstone.
func (u *Update) insertVersion(key string, v *version) {
	w := u.keyspace.writer
	if !v.live() {
		key = strings.Clone(key) // hang keeps it
	}
	u.inUse += recordBytes(key, v)
	leaf, slot, known := w.root.place(key)
	if !known {
		u.hang(key, v, nil)
		w.insert(key, v)
		return
	}
	old := leaf.headIn(slot)
	u.hang(key, v, old)
	leaf.setHeadIn(slot, v)
	switch {
	case v.live() && !old.live():
		w.add(key, 1, v.main)
	case !v.live() && old.live():
		w.add(key, -1, v.main)
	}
}

// appendLeased appends a Move for each key below n that has a lease, in the order of the keys.
func appendLeased(moves []Move, n *node) []Move {
	for _, kid := range n.kids {
		moves = appendLeased(moves, kid)
	}
	for i := range n.heads {
		if lease := n.head(i).lease(); lease != 0 {
			moves = append(moves, Move{n.key(i), 0, lease})
		}
	}
	return moves
}
