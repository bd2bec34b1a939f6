package lease

import (
	"cmp"
	"slices"
	"time"
)

// queue is a heap of tenures, ordered by the time at which they need attention.
type queue []*tenure

// unpile delays the deadlines of leases so that the number that expire in any second does not exceed the constant
// spread.
func (q queue) unpile() {
	slices.SortFunc(q, func(a, b *tenure) int { return cmp.Or(cmp.Compare(a.deadline, b.deadline), cmp.Compare(a.id, b.id)) })
	for i := spread; i < len(q); i++ {
		t := q[i]
		t.delay = max(0, after(q[i-spread].deadline, time.Second)-t.deadline)
		t.deadline += t.delay
	}
}

// Len implements heap.Interface.
func (q queue) Len() int { return len(q) }

// Less implements heap.Interface. Leases with the same time are ordered by ID.
func (q queue) Less(i, j int) bool {
	if q[i].at != q[j].at {
		return q[i].at < q[j].at
	}
	return q[i].id < q[j].id
}

// Swap implements heap.Interface.
func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].place, q[j].place = i, j
}

// Push implements heap.Interface.
func (q *queue) Push(x any) {
	t := x.(*tenure)
	t.place = len(*q)
	*q = append(*q, t)
}

// Pop implements heap.Interface.
func (q *queue) Pop() any {
	n := len(*q) - 1
	t := (*q)[n]
	(*q)[n] = nil
	*q = (*q)[:n]
	return t
}
