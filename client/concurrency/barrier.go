package concurrency

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"etcd.alt/client"
	"etcd.alt/internal/recipe"
)

// Barrier blocks the callers of Wait while any session holds it. It must be used by one goroutine at a time.
//
// If a process dies while it holds the barrier, its hold ends when the session's TTL has passed. The barrier
// may already be closed again when Wait returns, because another session may call Hold.
type Barrier struct {
	s    *Session
	name string
	user *user // of the last Hold; nil after a successful Release
}

// NewBarrier returns the barrier with this name. The session does not hold it.
func NewBarrier(s *Session, name string) *Barrier { return &Barrier{s: s, name: name} }

// Hold closes the barrier. Each call writes the session's key, because another client may have deleted it.
// A failed Hold does not end an earlier one.
func (b *Barrier) Hold(ctx context.Context) error {
	u, _, err := b.s.join(ctx, b.name)
	if err == nil {
		b.s.forget(b.user)
		b.user = u
	}
	return err
}

// Release ends the hold of this session. The barrier opens when no other session holds it. After an error, the session
// retries as for Mutex.Unlock.
func (b *Barrier) Release(ctx context.Context) error {
	if b.user == nil {
		return nil
	}
	if err := b.s.part(ctx, b.user); err != nil {
		return err
	}
	b.user = nil
	return nil
}

// Wait blocks until no session holds the barrier. It also returns if a Hold follows the last Release at once, unless
// a compaction removes the revision of that Release first.
func (b *Barrier) Wait(ctx context.Context) error {
	return recipe.AwaitEmpty(ctx, b.s.client.Recipes(nil), []byte(b.name))
}

// DoubleBarrier lets a fixed number of sessions begin a piece of work together, and end it together. It must be
// used by one goroutine at a time, and each session may have one DoubleBarrier of a name.
//
//   - If a session ends before all have entered, it does not count. The others wait for another session.
//   - If a session ends later, it counts as having left. So a process cannot assume that the others are still working.
//   - If more sessions use the barrier than it was made for, a late one may enter alone.
//
// After Leave the barrier can be used again.
type DoubleBarrier struct {
	s              *Session
	name           string
	members, ready string // members: the name above the participants' keys; ready: a key that exists during a round
	count          int
	user           *user // of the session's key
	joined         int64 // creation revision of the session's key, 0 for none
	round          int64 // creation revision of ready, 0 if the session has not entered
}

// NewDoubleBarrier returns the barrier with this name for count sessions.
func NewDoubleBarrier(s *Session, name string, count int) *DoubleBarrier {
	return &DoubleBarrier{s: s, name: name, members: name + "/members", ready: name + "/ready", count: count}
}

// Enter blocks until count sessions have called it. If ctx ends first, the session withdraws from the barrier.
// A failure to withdraw is included in the error.
func (b *DoubleBarrier) Enter(ctx context.Context) error {
	if b.round != 0 {
		return errors.New("concurrency: Enter was called twice without Leave")
	}
	var err error
	if b.user, b.joined, err = b.s.join(ctx, b.members); err != nil {
		return err
	}
	if err = b.s.follow(ctx, b.tryEnter); err != nil {
		b.joined = 0
		return errors.Join(err, b.s.unuse(b.user))
	}
	return nil
}

// tryEnter reports whether the round has begun. It begins the round if count sessions have joined.
func (b *DoubleBarrier) tryEnter(ctx context.Context) (done bool, awaited change, err error) {
	c := b.s.client
	res, err := c.Txn().Then(client.OpGet(b.ready), client.OpGet(b.members+"/", client.WithPrefix(), client.WithCountOnly())).Commit(ctx)
	if err != nil {
		return false, change{}, err
	}
	if found := res.Responses[0].GetResponseRange().Kvs; len(found) > 0 {
		round := found[0].CreateRevision
		// If all participants joined after b.ready was created, that key is left over from sessions that ended
		// without Leave.
		over, err := c.Txn().
			If(client.Compare(client.CreateRevision(b.ready), "=", round), client.Compare(client.CreateRevision(b.members+"/"), ">", round).WithPrefix()).
			Then(client.OpDelete(b.ready)).Else(client.OpGet(b.ready)).Commit(ctx)
		if err != nil {
			return false, change{}, err
		}
		if still := over.Responses[0].GetResponseRange().GetKvs(); len(still) == 0 || still[0].CreateRevision != round {
			return b.tryEnter(ctx) // this session or another one has deleted the key
		}
		b.round = round
		return true, change{}, nil
	}
	missing := int64(b.count) - res.Responses[1].GetResponseRange().Count
	awaited = b.arrivals(missing, res.Header.Revision)
	if missing > 0 {
		return false, awaited, nil
	}
	// The session's own key guards the write: a delayed duplicate that arrives after Leave changes nothing.
	own := fmt.Sprintf("%s/%x", b.members, int64(b.s.lease))
	opened, err := c.Txn().
		If(client.Compare(client.CreateRevision(b.ready), "=", 0), client.Compare(client.CreateRevision(own), "=", b.joined)).
		Then(client.OpPut(b.ready, "")).Commit(ctx)
	if err != nil {
		return false, change{}, err
	}
	if opened.Succeeded {
		b.round = opened.Header.Revision
		return true, change{}, nil
	}
	return false, awaited, nil // another participant created ready first; that event wakes follow
}

// arrivals selects a change of b.ready, or the first event with which the missing sessions may all have joined. Waiting only
// for b.ready would not suffice: the last session may die between its join and the write of that key.
func (b *DoubleBarrier) arrivals(missing, after int64) change {
	return change{prefix: b.name + "/", after: after, matters: func(e *client.Event) bool {
		missing--
		return missing <= 0 || string(e.Kv.Key) == b.ready
	}}
}

// Leave blocks until all sessions that have entered have called it, or have ended.
func (b *DoubleBarrier) Leave(ctx context.Context) error {
	if b.round == 0 {
		return errors.New("concurrency: Leave was called without Enter")
	}
	if b.joined != 0 {
		if err := b.s.part(ctx, b.user); err != nil {
			return err
		}
		b.joined = 0
	}
	if err := b.s.follow(ctx, b.tryLeave); err != nil {
		return err
	}
	b.round = 0
	return nil
}

// tryLeave reports whether the round is over. It ends the round if all participants have left.
//
// Otherwise the session waits for one participant, so that a departure does not wake all sessions. It picks the first or the
// last key at random, because participants may leave in the order of their keys.
func (b *DoubleBarrier) tryLeave(ctx context.Context) (done bool, awaited change, err error) {
	order := client.SortAscend
	if rand.N(2) == 0 {
		order = client.SortDescend
	}
	one := client.OpGet(b.members+"/", client.WithPrefix(), client.WithLimit(1), client.WithSort(client.SortByKey, order))
	res, err := b.s.client.Txn().
		If(client.Compare(client.CreateRevision(b.members+"/"), "=", 0).WithPrefix()).
		Then(client.OpDelete(b.ready)).
		Else(client.OpGet(b.ready), one).Commit(ctx)
	if err != nil || res.Succeeded {
		return err == nil, change{}, err
	}
	awaited = change{prefix: b.name + "/", after: res.Header.Revision}
	// A key that is newer than the round may outlive it: see tryEnter.
	if left := res.Responses[1].GetResponseRange().Kvs; len(left) > 0 && left[0].CreateRevision < b.round {
		awaited.prefix = string(left[0].Key)
	}
	found := res.Responses[0].GetResponseRange().Kvs
	return len(found) == 0 || found[0].CreateRevision != b.round, awaited, nil
}
