package mvcc

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func over(old *version, main, create, count int64) *version {
	n := &version{main: main, create: create, count: count}
	n.older.Store(old)
	return n
}

func made(main int64) *version { return &version{main: main, create: main, count: 1} }

// check verifies the counts and the order in all nodes of a tree.
func check(t *testing.T, tr tree) {
	t.Helper()
	var walk func(n *node, lo string) (live int, depth int)
	walk = func(n *node, lo string) (int, int) {
		if n.leaf() {
			live := 0
			require.Equal(t, len(n.heads), n.keys.len())
			for i := range n.heads {
				require.GreaterOrEqual(t, n.key(i), lo)
				slot, ok := n.find(n.key(i))
				require.True(t, ok && slot == int(n.order[i]), "find(%q)", n.key(i))
				if i > 0 {
					require.Greater(t, n.key(i), n.key(i-1))
				}
				if n.head(i).liveAt(tr.revision) != nil {
					live++
				}
			}
			require.Equal(t, live, n.live)
			return live, 0
		}
		require.Equal(t, len(n.kids), n.keys.len())
		require.LessOrEqual(t, len(n.kids), fanout)
		total, depth := 0, -1
		for i, k := range n.kids {
			bound := lo
			if i > 0 {
				bound = n.keys.at(i)
			}
			l, d := walk(k, bound)
			if depth >= 0 {
				require.Equal(t, depth, d)
			}
			total, depth = total+l, d
		}
		require.Equal(t, total, n.live)
		return total, depth + 1
	}
	walk(tr.root, "")
}

// Random changes are compared with a map. A published tree keeps its keys and
// counts when the next one changes.
func TestTree_AgainstAMap(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 1))
	type snapshot struct {
		tree tree
		live []string
	}
	var (
		w     = newWriter()
		live  = map[string]bool{}
		all   = map[string]*version{}
		kept  []snapshot
		main  = int64(1)
		space = 3000
	)
	for round := range 150 {
		for range 1 + r.IntN(200) {
			main++
			n := r.IntN(space)
			key := fmt.Sprintf("k%05d", n) + strings.Repeat("x", n%7/6*3000) // one in seven is long
			head := all[key]
			// next adds a version to an existing key.
			next := func(create, count int64) {
				all[key] = over(head, main, create, count)
				w.set(key, all[key])
			}
			switch op := r.IntN(10); {
			case head == nil:
				all[key], live[key] = made(main), true
				w.insert(key, all[key])
			case op < 4 && live[key]: // delete
				next(0, 0)
				w.add(key, -1, main)
				delete(live, key)
			case !live[key] && op < 7: // recreate
				next(main, 1)
				w.add(key, 1, main)
				live[key] = true
			case !live[key]: // forget
				w.remove(key)
				delete(all, key)
			default: // overwrite: the tree is not touched
				next(head.create, head.count+1)
			}
		}
		var s snapshot
		s.tree = w.publish(main)
		for k := range live {
			s.live = append(s.live, k)
		}
		sort.Strings(s.live)
		check(t, s.tree)
		kept = append(kept, s)
		if round%10 == 9 {
			kept = kept[len(kept)-5:]
		}
	}
	for _, s := range kept {
		check(t, s.tree)
		var got []string
		s.tree.each(func(key string, head *version) bool {
			if head.liveAt(s.tree.revision) != nil {
				got = append(got, strings.Clone(key))
			}
			return true
		})
		require.Equal(t, s.live, got)
		require.Equal(t, len(s.live), s.tree.len())
		for range 200 {
			k := fmt.Sprintf("k%05d", r.IntN(space))
			require.Equal(t, sort.SearchStrings(s.live, k), s.tree.below(k))
		}
	}
}

// Leaves share their slots with their published copies. Readers of these copies run beside the writer.
func TestTree_ReadersKeepTheirKeysBesideTheWriter(t *testing.T) {
	const n = 3000
	name := func(i int) string { return fmt.Sprintf("%05d", i*7919%n) }
	w := newWriter()
	var readers sync.WaitGroup
	defer readers.Wait()
	read := func(tr tree, begin, end int) {
		var want []string
		for i := begin; i < end; i++ {
			want = append(want, name(i))
		}
		slices.Sort(want)
		readers.Go(func() {
			for range 5 {
				var got []string
				tr.each(func(key string, head *version) bool {
					got = append(got, key)
					return name(int(head.main)) == key
				})
				assert.True(t, slices.Equal(want, got), "the tree with the keys %d to %d", begin, end)
				runtime.Gosched()
			}
		})
	}
	for i := range n {
		w.insert(name(i), &version{main: int64(i)})
		if tr := w.publish(n); i%37 == 0 {
			read(tr, 0, i+1)
		}
	}
	for i := range n {
		w.remove(name(i))
		if tr := w.publish(n); i%37 == 0 {
			read(tr, i+1, n)
		}
	}
}

// Most insertions use a free slot, and copy no keys.
func TestTree_InsertionCausesLittleGarbage(t *testing.T) {
	const n, keyBytes = 2000, 100
	w, r, head := newWriter(), rand.New(rand.NewPCG(1, 2)), made(2)
	copies := 0
	for range n {
		key := fmt.Sprintf("%0*d", keyBytes, r.Uint64())
		before, _, _ := w.root.place(key)
		w.insert(key, head)
		if after, _, _ := w.publish(2).root.place(key); unsafe.SliceData(after.keys.bytes) != unsafe.SliceData(before.keys.bytes) {
			copies++
		}
	}
	require.Less(t, copies, n/5)
}

func TestTree_InsertionInOrderFillsLeaves(t *testing.T) {
	w := newWriter()
	const n = 100_000
	for i := range n {
		w.insert(fmt.Sprintf("%08d", i), made(2))
	}
	tr := w.publish(2)
	check(t, tr)
	require.Equal(t, n, tr.len())
	leaves, inner := countNodes(tr.root)
	require.LessOrEqual(t, leaves, n/fanout+2)
	require.LessOrEqual(t, inner, leaves/(fanout-1)+2)
	require.Equal(t, 12_345, tr.below("00012345"))
}

func countNodes(n *node) (leaves, inner int) {
	if n.leaf() {
		return 1, 0
	}
	for _, k := range n.kids {
		l, i := countNodes(k)
		leaves, inner = leaves+l, inner+i
	}
	return leaves, inner + 1
}

// The descending keys arrive behind a full leaf, or in the last child of a full inner node.
func TestTree_DescendingInsertionFillsHalfOfEachNode(t *testing.T) {
	for _, ascending := range []int{0, fanout, fanout*(fanout-1) + 1, fanout * fanout} {
		w := newWriter()
		for i := range ascending {
			w.insert(fmt.Sprintf("a%08d", i), made(2))
		}
		for i := 10_000; i > 0; i-- {
			w.insert(fmt.Sprintf("b%08d", i), made(2))
		}
		tr := w.publish(2)
		check(t, tr)
		leaves, inner := countNodes(tr.root)
		assert.LessOrEqual(t, leaves, tr.len()/(fanout/2)+2, "leaves after %d ascending keys", ascending)
		assert.LessOrEqual(t, inner, leaves/(fanout/2)+3, "inner nodes after %d ascending keys", ascending)
	}
}

// Nodes with long keys are too large to be merged.
func TestTree_RemovalOfLongKeysLeavesNoNodes(t *testing.T) {
	w := newWriter()
	key := func(i int) string { return fmt.Sprintf("%05000d", i) }
	const n = 300
	for i := range n {
		w.insert(key(i), made(2))
	}
	for i := range n {
		w.set(key(i), over(w.get(key(i)), 3, 0, 0))
		w.add(key(i), -1, 3)
		w.remove(key(i))
		if i%10 == 0 {
			check(t, w.publish(3))
		}
	}
	require.True(t, w.root.leaf())
}

func TestBuilder_MakesTheSameTreeAsInsertions(t *testing.T) {
	for _, n := range []int{0, 1, fanout - 1, fanout, fanout + 1, fanout * fanout, fanout*fanout + 1, 20_000} {
		var heads []*version
		inserted, built := newWriter(), newWriter()
		b := builder{w: built}
		for i := range n {
			v := made(2)
			if i%7 == 0 {
				v = over(v, 3, 0, 0)
			}
			heads = append(heads, v)
			key := fmt.Sprintf("%08d", i)
			inserted.insert(key, v)
			b.push(key, v)
		}
		b.finish()
		one, other := inserted.publish(3), built.publish(3)
		check(t, other)
		require.Equal(t, one.len(), other.len())
		for i := 0; i <= n; i += 1 + n/50 {
			k := fmt.Sprintf("%08d", i)
			require.Equal(t, one.below(k), other.below(k))
			require.Same(t, one.get(k), other.get(k))
		}
		for i := range n { // the tree can be changed
			if i%7 != 0 {
				key := fmt.Sprintf("%08d", i)
				built.set(key, over(heads[i], 4, 0, 0))
				built.add(key, -1, 4)
			}
		}
		check(t, built.publish(4))
	}
}

// BenchmarkTree_Get looks up random keys of a tree that is much larger than the caches of a processor.
func BenchmarkTree_Get(b *testing.B) {
	const count = 1 << 20
	name := func(buf []byte, i uint64) []byte {
		return strconv.AppendUint(append(buf[:0], "/registry/pods/default/"...), i%count*0x9e3779b97f4a7c15, 16)
	}
	w := newWriter()
	var buf []byte
	for i := range uint64(count) {
		buf = name(buf, i)
		w.insert(view(buf), made(1))
	}
	tr, r := w.publish(1), rand.New(rand.NewPCG(1, 1))
	for b.Loop() {
		if buf = name(buf, r.Uint64()); !tr.get(view(buf)).live() {
			b.Fatal("a key is missing")
		}
	}
}

// set makes v the newest version of an existing key. It does not change the live counts.
func (w *writer) set(key string, v *version) {
	leaf, slot, _ := w.root.place(key)
	leaf.setHeadIn(slot, v)
}
