package mvcc

import (
	"slices"
	"sort"
)

// queue is a first-in-first-out list in chunks. Empty chunks are released.
type queue[T any] struct {
	chunks [][]T
	head   int // index of the front element in chunks[0]
}

const chunkLen = 1024

func (q *queue[T]) empty() bool { return len(q.chunks) == 0 }

func (q *queue[T]) push(x T) {
	if n := len(q.chunks); n == 0 || len(q.chunks[n-1]) == cap(q.chunks[n-1]) {
		q.chunks = append(q.chunks, make([]T, 0, chunkLen))
	}
	last := &q.chunks[len(q.chunks)-1]
	*last = append(*last, x)
}

func (q *queue[T]) front() *T { return &q.chunks[0][q.head] }

// last returns the element that was pushed last, or nil if the queue is empty.
func (q *queue[T]) last() *T {
	if q.empty() {
		return nil
	}
	c := q.chunks[len(q.chunks)-1]
	return &c[len(c)-1]
}

// lastOf returns the last element that satisfies the predicate holds, or nil if there is none. The predicate
// must be true for a prefix of the queue, and false for the rest. The search takes logarithmic time.
func (q *queue[T]) lastOf(holds func(*T) bool) *T {
	if q.empty() || !holds(q.front()) {
		return nil
	}
	c := sort.Search(len(q.chunks)-1, func(i int) bool { return !holds(&q.chunks[i+1][0]) })
	chunk := q.chunks[c]
	if c == 0 {
		chunk = chunk[q.head:]
	}
	return &chunk[sort.Search(len(chunk)-1, func(i int) bool { return !holds(&chunk[i+1]) })]
}

// parts returns the present elements in order, in the memory of the queue. Another goroutine may read them while more
// are pushed, until pop is called.
func (q *queue[T]) parts() [][]T {
	parts := slices.Clone(q.chunks)
	if len(parts) > 0 {
		parts[0] = parts[0][q.head:]
	}
	return parts
}

func (q *queue[T]) pop() T {
	x := q.chunks[0][q.head]
	var zero T
	q.chunks[0][q.head] = zero
	q.head++
	if q.head == len(q.chunks[0]) {
		q.chunks[0] = nil
		q.chunks = q.chunks[1:]
		q.head = 0
	}
	return x
}
