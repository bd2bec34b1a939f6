package mvcc

// keys is a list of keys in one piece of memory. So a search uses
// few cache lines, and the garbage collector sees one object without pointers.
type keys struct {
	bytes []byte
	ends  []uint32 // the i-th key ends here
	// shared means that a published node has the same memory. Every change except push copies it first.
	shared bool
}

// share returns keys with the same memory. Afterwards only the result may be changed.
func (k *keys) share() keys { return keys{k.bytes, k.ends, true} }

// unshare copies shared memory, with room for n more keys totalling size bytes.
func (k *keys) unshare(n, size int) {
	if k.shared {
		*k = k.clone(0, k.len(), n, size)
	}
}

func (k *keys) len() int { return len(k.ends) }

// size returns the size of all keys.
func (k *keys) size() int { return len(k.bytes) }

func (k *keys) begin(i int) uint32 {
	if i == 0 {
		return 0
	}
	return k.ends[i-1]
}

// at returns the i-th key. It aliases the memory of the node.
func (k *keys) at(i int) string { return view(k.bytesAt(i)) }

func (k *keys) bytesAt(i int) []byte { return k.bytes[k.begin(i):k.ends[i]] }

// find returns the index of the first key that is not below key. The keys must be sorted.
func (k *keys) find(key string) int {
	lo, hi := 0, len(k.ends)
	for lo < hi {
		if m := int(uint(lo+hi) >> 1); k.at(m) < key {
			lo = m + 1
		} else {
			hi = m
		}
	}
	return lo
}

// hasRoom reports whether push can add a key of size bytes without an allocation.
func (k *keys) hasRoom(size int) bool {
	return len(k.ends) < cap(k.ends) && size <= cap(k.bytes)-len(k.bytes)
}

// push adds key as the last key. It may use the free capacity of shared memory, so only the newest of the
// lists that share it may call push.
func (k *keys) push(key string) {
	k.bytes = append(k.bytes, key...)
	k.ends = append(k.ends, uint32(len(k.bytes)))
}

// insert inserts key as the i-th key.
func (k *keys) insert(i int, key string) {
	k.unshare(1, len(key))
	at, old, n := int(k.begin(i)), len(k.bytes), uint32(len(key))
	k.bytes = append(k.bytes, key...)
	if at < old {
		copy(k.bytes[at+len(key):], k.bytes[at:old])
		copy(k.bytes[at:], key)
	}
	k.ends = append(k.ends, 0)
	copy(k.ends[i+1:], k.ends[i:])
	k.ends[i] = uint32(at)
	for j := i; j < len(k.ends); j++ {
		k.ends[j] += n
	}
}

// remove removes the i-th key.
func (k *keys) remove(i int) {
	k.unshare(0, 0)
	begin, end := k.begin(i), k.ends[i]
	k.bytes = append(k.bytes[:begin], k.bytes[end:]...)
	k.ends = append(k.ends[:i], k.ends[i+1:]...)
	for j := i; j < len(k.ends); j++ {
		k.ends[j] -= end - begin
	}
}

// reset removes all keys and keeps the memory, which must not be shared.
func (k *keys) reset() { k.bytes, k.ends = k.bytes[:0], k.ends[:0] }

// clone copies the keys with indexes in [begin, end). The copy has room for n more keys totalling size bytes.
func (k *keys) clone(begin, end, n, size int) keys {
	c := keys{bytes: make([]byte, 0, int(k.begin(end)-k.begin(begin))+size), ends: make([]uint32, 0, end-begin+n)}
	for i := begin; i < end; i++ {
		c.push(k.at(i))
	}
	return c
}
