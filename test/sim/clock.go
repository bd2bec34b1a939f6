package sim

import (
	"container/heap"
	"time"
)

// clock is the virtual time, with the events that are due.
type clock struct {
	now   time.Duration
	queue events
	count uint64 // events so far
}

// event is an action at a time. Events with the same time run in the order in which they were
// added.
type event struct {
	at    time.Duration
	order uint64
	do    func()
}

// after runs do after d.
func (c *clock) after(d time.Duration, do func()) {
	c.count++
	heap.Push(&c.queue, event{c.now + d, c.count, do})
}

// next advances to the next event and returns it, or nil if there is none.
func (c *clock) next() func() {
	if len(c.queue) == 0 {
		return nil
	}
	e := heap.Pop(&c.queue).(event)
	c.now = e.at
	return e.do
}

type events []event

func (e events) Len() int      { return len(e) }
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].order < e[j].order
}

func (e *events) Pop() any {
	old := *e
	last := old[len(old)-1]
	old[len(old)-1] = event{} // so that its memory can be freed
	*e = old[:len(old)-1]
	return last
}
