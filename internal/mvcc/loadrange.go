package mvcc

import (
	"context"
	"iter"
	"strings"
)

// keyRange is a range of the keys while the index is loaded.
type keyRange struct {
	leaves       builder
	moves        []Move // keys with leases
	inUse        int64  // bytes of all records
	replacements timeline[replacement]
	tombstones   timeline[found]
}

// replacement is a version that has replaced another one, with the replacedBytes of that one.
type replacement struct {
	version *version
	bytes   int64
}

// load makes the leaves from the parts of versions that have an index in [begin, end). bounds separate the parts.
// If ctx ends, the leaves stay incomplete.
func (r *keyRange) load(ctx context.Context, versions pages, bounds []string, begin, end int) {
	next := make([]int, len(versions)) // for each page, the first version that is not loaded yet
	if begin > 0 {
		for i := range versions {
			next[i] = versions[i].keys.find(bounds[begin-1])
		}
	}
	var s sorter
	for part := begin; part < end && ctx.Err() == nil; part++ {
		for i := range versions {
			keys := &versions[i].keys
			for ; next[i] < keys.len() && (part == len(bounds) || keys.at(next[i]) < bounds[part]); next[i]++ {
				s.list = append(s.list, place{list: uint32(i), index: uint32(next[i])})
			}
		}
		r.chain(versions, s.take(versions))
	}
	if r.leaves.next.keys.len() > 0 {
		r.leaves.flush()
	}
}

// chain makes the versions at sorted places, and adds their keys to the leaves. The versions are allocated in the order of
// their keys, which is the order in which lists and the garbage collector read them.
func (r *keyRange) chain(versions pages, list []place) {
	var older *version
	for i, at := range list {
		key, v := versions.key(at), versions.version(at)
		r.inUse += recordBytes(key, v)
		if older != nil {
			v.older.Store(older)
			r.replacements.add(v.main, replacement{v, replacedBytes(key, older)})
		}
		if !v.live() {
			r.tombstones.add(v.main, found{key: key, version: v})
		}
		if i+1 < len(list) && versions.key(list[i+1]) == key {
			older = v
			continue
		}
		older = nil
		r.leaves.push(key, v)
		if lease := v.lease(); lease != 0 {
			r.moves = append(r.moves, Move{strings.Clone(key), 0, lease})
		}
	}
}

// timeline collects items that each belong to a revision, in any order.
type timeline[T any] struct {
	chunks [][]timed[T] // a single list would be copied as it grows
}

type timed[T any] struct {
	revision int64
	item     T
}

func (t *timeline[T]) add(revision int64, item T) {
	if n := len(t.chunks); n == 0 || len(t.chunks[n-1]) == chunkLen {
		t.chunks = append(t.chunks, make([]timed[T], 0, chunkLen))
	}
	last := &t.chunks[len(t.chunks)-1]
	*last = append(*last, timed[T]{revision, item})
}

// inOrder yields the items of all timelines in the order of their revisions. Items of the same revision keep their order.
func inOrder[T any](all []timeline[T]) iter.Seq[T] {
	var chunks [][]timed[T]
	for _, t := range all {
		chunks = append(chunks, t.chunks...)
	}
	list := make([]place, 0, len(chunks)*chunkLen)
	for i, chunk := range chunks {
		for j := range chunk {
			list = append(list, place{uint64(chunk[j].revision), uint32(i), uint32(j)})
		}
	}
	sortWords(list, make([]place, len(list)))
	return func(yield func(T) bool) {
		for _, at := range list {
			if !yield(chunks[at.list][at.index].item) {
				return
			}
		}
	}
}
