package mvcc

import (
	"bytes"
	"runtime"
	"slices"
	"sync/atomic"
	"unsafe"

	"github.com/cespare/xxhash/v2"
)

// A leaf keeps its keys and heads in slots, in the order of their arrival, and node.order sorts the slots. A
// new key takes the next free slot, which no published copy of the leaf reads. So all copies share the slots,
// and an insertion copies only the node. A parameter i is the rank of a key, not its slot.

// A leaf without a free slot is copied. The copy gets up to freeSlots free slots, with room for the new key
// and at most freeBytes for further keys. So a leaf is copied about twice between two splits. More slots
// would waste memory, and more copies would fragment the heap.
const (
	freeSlots = 17
	freeBytes = 1 << 10
)

// key returns the i-th key of a leaf. It aliases the memory of the leaf.
func (n *node) key(i int) string { return n.keys.at(int(n.order[i])) }

// head returns the newest version of the i-th key of a leaf.
func (n *node) head(i int) *version { return n.headIn(int(n.order[i])) }

// headIn returns the newest version of the key in a slot.
func (n *node) headIn(slot int) *version { return (*version)(atomic.LoadPointer(n.cell(slot))) }

// setHeadIn sets the newest version of the key in a slot. Only the writer may call it. Readers of all
// trees that share the slots see the change.
func (n *node) setHeadIn(slot int, v *version) { atomic.StorePointer(n.cell(slot), unsafe.Pointer(v)) }

func (n *node) cell(slot int) *unsafe.Pointer {
	return (*unsafe.Pointer)(unsafe.Pointer(&n.heads[slot]))
}

// find returns the slot of key in a leaf. It compares key only with the keys that have its tag, which is usually
// one. A binary search would wait for the memory of six keys in turn.
func (n *node) find(key string) (slot int, ok bool) {
	tag := tagOf(key)
	for ; ; slot++ {
		skipped := bytes.IndexByte(n.tags[slot:len(n.heads)], tag)
		if skipped < 0 {
			return 0, false
		}
		if slot += skipped; n.keys.at(slot) == key {
			return slot, true
		}
	}
}

// tagOf returns a hash of key. Equal tags only make a search slower.
func tagOf(key string) uint8 { return uint8(xxhash.Sum64String(key)) }

// fetchedHeads is how many versions fetchHeads reads.
const fetchedHeads = 16

// fetchHeads brings the newest versions of some keys, from the i-th on, into the processor's cache. Versions lie
// scattered in the heap. In this short loop their cache misses overlap; in a walk they would follow each other.
func (n *node) fetchHeads(i int) {
	var sum int64
	for end := min(i+fetchedHeads, len(n.heads)); i < end; i++ {
		if head := n.head(i); head != nil {
			sum += head.main
		}
	}
	runtime.KeepAlive(sum)
}

// rank returns the index of the first key of a leaf that is not below key.
func (n *node) rank(key string) int {
	lo, hi := 0, len(n.heads)
	for lo < hi {
		if m := int(uint(lo+hi) >> 1); n.key(m) < key {
			lo = m + 1
		} else {
			hi = m
		}
	}
	return lo
}

// insertKey makes key the i-th key of a leaf that belongs to the writer. It does not change the live count.
func (n *node) insertKey(i int, key string, head *version) {
	count := len(n.heads)
	if count == cap(n.heads) || !n.keys.hasRoom(len(key)) {
		free := min(freeSlots, fanout+1-count)
		n.takeSlots(n, 0, count, free, len(key)+min((free-1)*len(key), freeBytes))
	}
	n.keys.push(key)
	n.heads = append(n.heads, head)
	copy(n.order[i+1:], n.order[i:count])
	n.order[i], n.tags[count] = uint8(count), tagOf(key)
}

// removeKey removes the i-th key of a leaf that belongs to the writer. It does not change the live count.
func (n *node) removeKey(i int) {
	if n.keys.shared {
		n.takeSlots(n, 0, len(n.heads), 0, 0)
	}
	slot := n.order[i]
	n.keys.remove(int(slot))
	n.heads = slices.Delete(n.heads, int(slot), int(slot)+1)
	copy(n.tags[slot:], n.tags[slot+1:])
	copy(n.order[i:], n.order[i+1:])
	for j, other := range n.order[:len(n.heads)] {
		if other > slot {
			n.order[j]--
		}
	}
}

// takeSlots replaces the slots of n with copies of those keys of from that have a rank in [begin, end). from
// may be n itself. The new slots have room for extraKeys more keys totalling extraBytes.
func (n *node) takeSlots(from *node, begin, end, extraKeys, extraBytes int) {
	size := extraBytes
	for i := begin; i < end; i++ {
		size += len(from.key(i))
	}
	// Grow rounds each capacity up to the size class of the allocation.
	count := end - begin + extraKeys
	sorted := keys{bytes: slices.Grow([]byte(nil), size), ends: slices.Grow([]uint32(nil), count)}
	heads := slices.Grow([]*version(nil), count)
	var tags [fanout + 1]uint8
	for i := begin; i < end; i++ {
		tags[i-begin] = from.tags[from.order[i]]
		sorted.push(from.key(i))
		heads = append(heads, from.head(i))
	}
	n.keys, n.heads, n.tags = sorted, heads, tags
	for i := range heads {
		n.order[i] = uint8(i)
	}
}
