package service

import (
	"context"
	"sync"

	"etcd.alt/internal/rpc"
)

// A large reply waits in memory until its client has read it. These constants limit how many
// replies of a connection are sent at the same time. The others wait before they are built.
const (
	maxAnswers = 32 // replies to transactions, deletes and puts; each holds 64 KiB
	maxLeaders = 32 // replies to Election.Leader; each holds one record
	maxLists   = 8  // lists of leases or of a lease's keys; each is held completely
)

// replyTurns limits the number of large replies in progress on each connection.
type replyTurns struct {
	most  int // limit per connection
	mu    sync.Mutex
	conns map[*rpc.Conn]*replyTurn
}

type replyTurn struct {
	made    int
	waiting []*replyWaiter
}

// replyWaiter is a call that waits for its turn or has it.
type replyWaiter struct {
	make func()
	has  bool
}

// do calls reply when it is the call's turn, on any goroutine. The turn ends with ctx, which
// must be that of the call. If ctx ends first, reply is not called.
func (a *replyTurns) do(ctx context.Context, conn *rpc.Conn, reply func()) {
	w := &replyWaiter{make: reply}
	a.mu.Lock()
	t := a.conns[conn]
	if t == nil {
		t = &replyTurn{}
		if a.conns == nil {
			a.conns = map[*rpc.Conn]*replyTurn{}
		}
		a.conns[conn] = t
	}
	t.waiting = append(t.waiting, w)
	due := t.next(a.most)
	a.mu.Unlock()
	context.AfterFunc(ctx, func() { a.end(conn, w) })
	due.run()
}

// wait blocks until it is the call's turn, for a call with a goroutine of its own.
func (a *replyTurns) wait(ctx context.Context, conn *rpc.Conn) error {
	turn := make(chan struct{})
	a.do(ctx, conn, func() { close(turn) })
	select {
	case <-turn:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (a *replyTurns) end(conn *rpc.Conn, w *replyWaiter) {
	a.mu.Lock()
	t := a.conns[conn]
	if w.has {
		t.made--
	} else {
		for i, one := range t.waiting {
			if one == w {
				t.waiting = append(t.waiting[:i], t.waiting[i+1:]...)
				break
			}
		}
	}
	due := t.next(a.most)
	if t.made == 0 {
		delete(a.conns, conn)
	}
	a.mu.Unlock()
	due.run()
}

// dueReplies has the replies that can be sent now.
type dueReplies []*replyWaiter

func (t *replyTurn) next(most int) (due dueReplies) {
	for t.made < most && len(t.waiting) > 0 {
		w := t.waiting[0]
		t.waiting[0] = nil
		t.waiting = t.waiting[1:]
		w.has = true
		t.made++
		due = append(due, w)
	}
	return due
}

func (due dueReplies) run() {
	for _, w := range due {
		w.make()
	}
}
