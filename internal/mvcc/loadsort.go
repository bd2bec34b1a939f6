package mvcc

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// place is a position in a list of lists, such as pages. It has no pointers, so the garbage collector ignores it.
type place struct {
	word        uint64 // what sortWords sorts by
	list, index uint32
}

// sorter sorts lists of places by key. It reuses its memory.
type sorter struct {
	list  []place // the caller appends to it
	spare []place
}

// take sorts and empties the list. The result is valid until the next append.
func (s *sorter) take(versions pages) []place {
	list := s.list
	s.list, s.spare = list[:0], slices.Grow(s.spare, len(list))
	versions.sort(list, s.spare[:len(list)], 0)
	return list
}

// wordBytes is the number of bytes of a key in a word.
const wordBytes = 7

// wordAt returns the bytes of key from depth on as a number with the same order. The number has wordBytes bytes of the key,
// padded with zeros. Its lowest byte is the number of these bytes, or wordBytes+1 if the key goes on.
func wordAt(key string, depth int) uint64 {
	var b [wordBytes + 1]byte
	copy(b[:], key[depth:])
	b[wordBytes] = byte(min(len(key)-depth, wordBytes+1))
	return binary.BigEndian.Uint64(b[:])
}

// goesOn reports whether the key of a word has more bytes.
func goesOn(word uint64) bool { return byte(word) > wordBytes }

// sort sorts list by key. It is stable, so the versions of a key stay in the order of their revisions. All keys begin with the
// same depth bytes. spare is memory for as many places as list has.
//
// Keys often share a long prefix, and numbers are sorted faster. So the places are sorted by one word of each key, and later
// words are read only to break ties.
func (p pages) sort(list, spare []place, depth int) {
	if len(list) < 2 {
		return
	}
	depth = p.commonBytes(list, depth)
	for i := range list {
		list[i].word = wordAt(p.key(list[i]), depth)
	}
	sortWords(list, spare)
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].word == list[0].word {
			n++
		}
		if goesOn(list[0].word) {
			p.sort(list[:n], spare, depth+wordBytes)
		}
		list = list[n:]
	}
}

// commonBytes returns the length of the common prefix of the keys of list. The first depth bytes are known to be the same.
func (p pages) commonBytes(list []place, depth int) int {
	common := p.key(list[0])
	for i := 1; i < len(list) && len(common) > depth; i++ {
		key := p.key(list[i])
		if len(key) >= len(common) && key[depth:len(common)] == common[depth:] {
			continue
		}
		n := depth
		for n < len(key) && common[n] == key[n] {
			n++
		}
		common = common[:n]
	}
	return len(common)
}

// fewPlaces is the length of a list up to which an insertion sort is faster than a pass of the radix sort.
const fewPlaces = 40

// sortWords sorts list by word. It is a stable radix sort that begins at the highest bit in which words differ.
func sortWords(list, spare []place) {
	if len(list) <= fewPlaces {
		insertWords(list)
		return
	}
	var differ uint64
	for _, one := range list {
		differ |= one.word ^ list[0].word
	}
	if differ == 0 {
		return
	}
	shift := max(bits.Len64(differ)-8, 0)
	var next [256]int // for each bucket: its size, then the position of its next place
	for _, one := range list {
		next[byte(one.word>>shift)]++
	}
	begin := 0
	for i, size := range next {
		next[i], begin = begin, begin+size
	}
	for _, one := range list {
		bucket := byte(one.word >> shift)
		spare[next[bucket]] = one
		next[bucket]++
	}
	copy(list, spare)
	begin = 0
	for _, end := range next {
		if end-begin > 1 {
			sortWords(list[begin:end], spare)
		}
		begin = end
	}
}

// insertWords sorts a short list by word. It is stable.
func insertWords(list []place) {
	for i, one := range list {
		for ; i > 0 && list[i-1].word > one.word; i-- {
			list[i] = list[i-1]
		}
		list[i] = one
	}
}
