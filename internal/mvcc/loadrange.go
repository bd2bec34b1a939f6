package mvcc

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
)

// keyRange is a range of the keys while the index is loaded.
type keyRange struct {
	first string // the least key; "" if there is no lower range
	end   string // the first key of the next range; "" if there is none

	leaves builder
	moves  []Move // keys with leases
	inUse  int64  // bytes of all records
}

// samples is how many keys for each range are looked at to find ranges of equal size.
const samples = 256

// splitKeys returns n ranges, in order. Together they have all keys.
func splitKeys(versions pages, n int) []keyRange {
	var keys []string
	step, at := max(versions.len()/(n*samples), 1), 0
	for _, page := range versions {
		for ; at < len(page); at += step {
			keys = append(keys, page[at].key)
		}
		at -= len(page)
	}
	slices.Sort(keys)
	ranges := make([]keyRange, n)
	for i := 1; i < len(ranges) && len(keys) > 0; i++ {
		bound := keys[i*len(keys)/len(ranges)]
		ranges[i-1].end, ranges[i].first = bound, bound
	}
	return ranges
}

// load makes the leaves from the versions of the range, which is one of n.
func (r *keyRange) load(versions pages, n int, w *writer) {
	list := make([]place, 0, versions.len()/n*9/8)
	for l := range versions.all() {
		if l.key >= r.first && (r.end == "" || l.key < r.end) {
			list = append(list, place{0, l.key, l.version})
		}
	}
	sortPlaces(list, 0)
	r.leaves.w = w
	for i, one := range list {
		r.inUse += recordBytes(one.key, one.version)
		if i+1 < len(list) && list[i+1].key == one.key {
			list[i+1].version.older.Store(one.version)
			continue
		}
		r.leaves.push(one.key, one.version)
		if lease := one.version.lease(); lease != 0 {
			r.moves = append(r.moves, Move{one.key, 0, lease})
		}
	}
	if r.leaves.next.keys.len() > 0 {
		r.leaves.flush()
	}
}

// place is a version and its key while they are sorted.
type place struct {
	word    uint64 // the sort key: a piece of the key, or the revision
	key     string
	version *version
}

const (
	wordBytes = 8
	// fewPlaces is the length of a list up to which whole keys are compared.
	fewPlaces = 12
)

// sortPlaces sorts list by key, and the versions of a key by revision. All keys begin with the
// same depth bytes. Keys are scattered in memory and often share a long prefix. So eight bytes
// of each key are compared as a number, and later bytes only to break ties.
func sortPlaces(list []place, depth int) {
	if len(list) <= fewPlaces {
		sortKeys(list, depth)
		return
	}
	same, ended, equal := true, false, true
	for i := range list {
		one := &list[i]
		one.word = wordAt(one.key, depth)
		same = same && one.word == list[0].word
		ended = ended || len(one.key) < depth+wordBytes
		equal = equal && len(one.key) == len(list[0].key)
	}
	switch {
	case !same:
		slices.SortFunc(list, func(a, b place) int { return cmp.Compare(a.word, b.word) })
		for len(list) > 0 {
			n := 1
			for n < len(list) && list[n].word == list[0].word {
				n++
			}
			if n > 1 {
				sortPlaces(list[:n], depth)
			}
			list = list[n:]
		}
	case !ended:
		sortPlaces(list, commonBytes(list, depth+wordBytes))
	case equal: // all versions are of the same key
		for i := range list {
			list[i].word = uint64(list[i].version.main)
		}
		slices.SortFunc(list, func(a, b place) int {
			return cmp.Or(cmp.Compare(a.word, b.word), compareRevisions(a.version, b.version))
		})
	default: // the words are equal only because wordAt pads short keys with zeros
		sortKeys(list, depth)
	}
}

func sortKeys(list []place, depth int) {
	slices.SortFunc(list, func(a, b place) int {
		if c := strings.Compare(a.key[depth:], b.key[depth:]); c != 0 {
			return c
		}
		return compareRevisions(a.version, b.version)
	})
}

// wordAt returns the eight bytes of key from depth on as a number with the same order. Missing
// bytes count as zeros.
func wordAt(key string, depth int) uint64 {
	var b [wordBytes]byte
	copy(b[:], key[min(depth, len(key)):])
	return binary.BigEndian.Uint64(b[:])
}

// commonBytes returns the length of the common prefix of all keys. The first depth bytes are
// known to be the same.
func commonBytes(list []place, depth int) int {
	common := list[0].key
	for _, one := range list[1:] {
		n := depth
		for n < min(len(common), len(one.key)) && common[n] == one.key[n] {
			n++
		}
		common = common[:n]
	}
	return len(common)
}
