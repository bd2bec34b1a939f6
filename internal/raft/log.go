package raft

import (
	"fmt"
	"slices"
	"sort"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Log is the part of the raft log in memory: all entries above prevIndex. It implements the
// library's Storage. Only the owner of the Node uses it. Entries may be shared with slices that
// were returned before, so they are never overwritten in place.
type Log struct {
	prevIndex, prevTerm uint64
	entries             []*raftpb.Entry // entries[i] has index prevIndex+1+i
	proof               proof
	// sums[i] is a running total of the memory of entries, up to the index prevIndex+i. Only differences count.
	sums []int64
	// pin, unless 0, keeps all entries above it: a follower needs them after a snapshot.
	pin uint64
	// wanted means that the library has asked for a snapshot. offer is a snapshot that the
	// library has not taken yet.
	wanted bool
	offer  *raftpb.Snapshot

	// The state at construction, which the library reads once.
	hardState *raftpb.HardState
	confState *raftpb.ConfState
}

// entryOverhead is the memory that an entry uses in addition to its data.
const entryOverhead = 96

func cost(e *raftpb.Entry) int64 { return int64(len(e.GetData())) + entryOverhead }

// Cost returns the bytes of memory that entries use.
func Cost(entries []*raftpb.Entry) (bytes int64) {
	for _, e := range entries {
		bytes += cost(e)
	}
	return bytes
}

func newLog(prevIndex, prevTerm uint64, entries []*raftpb.Entry) *Log {
	l := &Log{prevIndex: prevIndex, prevTerm: prevTerm, entries: entries, sums: []int64{0}}
	l.count(entries)
	return l
}

// sum returns the running total at an index, or at the nearest end of the log.
func (l *Log) sum(index uint64) int64 {
	return l.sums[min(max(index, l.prevIndex), l.last())-l.prevIndex]
}

// last is the index of the last entry.
func (l *Log) last() uint64 { return l.prevIndex + uint64(len(l.entries)) }

// append appends durable entries. An entry at an existing index replaces that one and all after
// it.
func (l *Log) append(entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	first := entries[0].GetIndex()
	if first > l.last()+1 || first <= l.prevIndex {
		panic(fmt.Sprintf("raft: append at %d to a log of (%d, %d]", first, l.prevIndex, l.last()))
	}
	keep := int(first - l.prevIndex - 1)
	l.sums = l.sums[:keep+1]
	if keep < len(l.entries) {
		l.entries = l.entries[:keep:keep] // the rest may be shared with a caller
	}
	l.entries = append(l.entries, entries...)
	l.count(entries)
}

// count adds the memory of appended entries to l.sums.
func (l *Log) count(entries []*raftpb.Entry) {
	for _, e := range entries {
		l.sums = append(l.sums, l.sums[len(l.sums)-1]+cost(e))
	}
}

// compact forgets the entries up to and including index. The term of index remains known. An
// index outside the log is ignored.
func (l *Log) compact(index uint64) {
	if index <= l.prevIndex || index > l.last() {
		return
	}
	n := int(index - l.prevIndex)
	l.proof.forget(l.entries[:n], l.prevTerm)
	l.prevTerm = l.entries[n-1].GetTerm()
	l.prevIndex = index
	l.sums = l.sums[n:]
	rest := make([]*raftpb.Entry, len(l.entries)-n, len(l.entries)-n+len(l.entries)/4)
	copy(rest, l.entries[n:])
	l.entries = rest
}

// InitialState implements raft.Storage.
func (l *Log) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return l.hardState, l.confState, nil
}

// Entries implements raft.Storage.
func (l *Log) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= l.prevIndex {
		return nil, raft.ErrCompacted
	}
	if hi > l.last()+1 {
		return nil, raft.ErrUnavailable
	}
	all := l.entries[lo-l.prevIndex-1 : hi-l.prevIndex-1]
	var size uint64
	for i, e := range all {
		size += uint64(cost(e))
		if size > maxSize && i > 0 {
			all = all[:i]
			break
		}
	}
	return all[:len(all):len(all)], nil
}

// Term implements raft.Storage.
func (l *Log) Term(i uint64) (uint64, error) {
	switch {
	case i == l.prevIndex:
		return l.prevTerm, nil
	case i < l.prevIndex:
		return 0, raft.ErrCompacted
	case i > l.last():
		return 0, raft.ErrUnavailable
	}
	return l.entries[i-l.prevIndex-1].GetTerm(), nil
}

// mayHave reports whether an entry with this index and term is compatible with the log: the log
// has it, ends before index, or has compacted an entry there that could have had this term. Terms
// never decrease within a log.
func (l *Log) mayHave(index, term uint64) bool {
	if index < l.prevIndex {
		return term <= l.prevTerm
	}
	own, err := l.Term(index)
	return err != nil || own == term
}

// lastUpTo returns the highest index at which this log can equal a log that has an entry with this index and term.
// It skips the entries in memory that have a later term.
func (l *Log) lastUpTo(index, term uint64) uint64 {
	later := sort.Search(len(l.entries), func(i int) bool { return l.entries[i].GetTerm() > term })
	return min(index, l.prevIndex+uint64(later))
}

// lastData returns the index of the last entry up to index that has data, 0 for none.
func (l *Log) lastData(index uint64) uint64 {
	if index > l.prevIndex {
		for i, e := range slices.Backward(l.entries[:min(index, l.last())-l.prevIndex]) {
			if len(e.GetData()) > 0 {
				return l.prevIndex + 1 + uint64(i)
			}
		}
	}
	if first := l.proof.first(); first <= index {
		return first
	}
	return 0
}

// at returns the entry at an index, or nil if it is forgotten or does not exist yet.
func (l *Log) at(i uint64) *raftpb.Entry {
	switch first := l.proof.first(); {
	case i > l.last():
		return nil
	case i > l.prevIndex:
		return l.entries[i-l.prevIndex-1]
	case first != 0 && i >= first:
		return l.proof.entries[i-first]
	}
	return nil
}

// LastIndex implements raft.Storage.
func (l *Log) LastIndex() (uint64, error) { return l.last(), nil }

// FirstIndex implements raft.Storage.
func (l *Log) FirstIndex() (uint64, error) { return l.prevIndex + 1, nil }

// Snapshot implements raft.Storage. It returns an offered snapshot once, if the log still has
// the entries after it. Otherwise it records that a snapshot is wanted, and the library asks
// again.
func (l *Log) Snapshot() (*raftpb.Snapshot, error) {
	s := l.offer
	if s == nil || s.GetMetadata().GetIndex() < l.prevIndex {
		l.wanted = true
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	l.offer = nil
	return s, nil
}

// reset empties the log, which then continues after the given entry.
func (l *Log) reset(index, term uint64) {
	*l = Log{prevIndex: index, prevTerm: term, sums: []int64{0}, hardState: l.hardState, confState: l.confState}
}

// Droppable is the last entry that may be forgotten. It is applied, and not needed after a
// snapshot that is being sent.
func (n *Node) Droppable() uint64 {
	if n.log.pin != 0 {
		return min(n.applied, n.log.pin)
	}
	return n.applied
}

// Compact forgets the entries up to index, but none above Droppable.
func (n *Node) Compact(index uint64) { n.log.compact(min(index, n.Droppable())) }

// LogBytes is the memory that the log uses. UnappliedBytes is the part of it for entries that
// are not applied yet.
func (n *Node) LogBytes() int64       { return n.log.sum(n.log.last()) - n.log.sums[0] }
func (n *Node) UnappliedBytes() int64 { return n.log.sum(n.log.last()) - n.log.sum(n.applied) }

// Excess returns the last entry that must be forgotten, so that the applied entries use at most this many bytes.
// If they fit already, it returns the entry before First.
func (n *Node) Excess(bytes int64) uint64 {
	i, _ := slices.BinarySearch(n.log.sums, n.log.sum(n.applied)-bytes)
	return n.log.prevIndex + uint64(i)
}

// First is the index of the first entry in memory.
func (n *Node) First() uint64 { return n.log.prevIndex + 1 }
