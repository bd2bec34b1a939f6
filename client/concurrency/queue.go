package concurrency

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/internal/recipe"
)

// PriorityQueue is a queue whose items have priorities. The lowest number comes first, and items of one
// priority come in the order in which they were added. It is safe for concurrent use.
//
// Each item is delivered to one caller of Dequeue, even if connections or members are lost. The item is
// removed before Dequeue returns it. So if a process dies while it works on an item, the item is lost. If
// work must not be lost, keep a copy under another key until the work is done.
//
// Each Dequeue makes the member sort all items of the first priority. Use the queue for thousands of
// items, not for millions. Consumers are served in no particular order. A consumer that repeatedly loses
// items to others pauses for up to half a second.
//
// Dequeue also writes a key below <name>/taken/. So a consumer needs that permission, and fails during the alarm NOSPACE.
// That key stays until the session ends. A program that uses ever new queue names must replace its session from time to time.
type PriorityQueue struct {
	s      *Session
	name   string
	prefix string // of the items
}

// NewPriorityQueue returns the queue with this name. The session is needed for Dequeue only.
func NewPriorityQueue(s *Session, name string) *PriorityQueue {
	return &PriorityQueue{s: s, name: name, prefix: name + "/items/"}
}

// Enqueue adds an item. If it returns an error, the item may be in the queue nevertheless.
func (q *PriorityQueue) Enqueue(ctx context.Context, value string, priority uint16) error {
	_, err := q.s.client.Put(ctx, fmt.Sprintf("%s%05d/%s", q.prefix, priority, rand.Text()), value)
	return err
}

// Dequeue removes the first item and returns its value. It blocks while the queue is empty. If the outcome
// of the removal is unknown, the error states that the item may have been removed, and its value is returned,
// too. With any other error, the value is empty.
func (q *PriorityQueue) Dequeue(ctx context.Context) (value string, err error) {
	var failed error // of take; follow must neither retry it nor replace it with the error of ctx
	err = q.s.follow(ctx, func(ctx context.Context) (bool, change, error) {
		for began, lost := time.Now(), 0; ; lost++ {
			if lost > 1 { // after a single loss, the queue is often empty
				recipe.BackOff(ctx, time.Since(began))
			}
			item, revision, err := q.first(ctx)
			if err != nil || item == nil {
				return false, change{prefix: q.prefix, after: revision}, err
			}
			if ctx.Err() != nil {
				return false, change{}, context.Cause(ctx)
			}
			var taken bool
			if taken, failed = q.take(ctx, item); taken || failed != nil {
				if taken {
					value = string(item.Value)
				}
				if ended := context.Cause(ctx); failed != nil && !errors.Is(failed, ended) {
					failed = errors.Join(failed, ended)
				}
				return true, change{}, nil
			}
		}
	})
	return value, cmp.Or(failed, err)
}

// first returns the first item. If the queue is empty, it returns nil and the revision of the read.
func (q *PriorityQueue) first(ctx context.Context) (item *client.KeyValue, revision int64, err error) {
	c := q.s.client
	for {
		res, err := c.Get(ctx, q.prefix, client.WithPrefix(), client.WithLimit(1), client.WithKeysOnly())
		if err != nil || len(res.Kvs) == 0 {
			return nil, res.GetHeader().GetRevision(), err
		}
		some, read := string(res.Kvs[0].Key), res.Header.Revision
		priority := some[:strings.LastIndexByte(some, '/')+1]
		res, err = c.Get(ctx, priority, client.WithPrefix(), client.WithLimit(1), client.WithSort(client.SortByCreateRevision, client.SortAscend))
		if err != nil {
			return nil, 0, err
		}
		// If others have taken all items of the first read, a more urgent one may have arrived before a newer one.
		if len(res.Kvs) > 0 && res.Kvs[0].CreateRevision <= read {
			return res.Kvs[0], 0, nil
		}
	}
}

// mark is a key on the session's lease. Its value is the number of the last take with it that removed an item.
type mark struct {
	key   string
	takes int
}

// borrowMark returns a mark of a queue that no other call uses. Marks are reused, because each stays until the session ends.
func (s *Session) borrowMark(queue string) *mark {
	s.mu.Lock()
	defer s.mu.Unlock()
	if free := s.mu.marks[queue]; len(free) > 0 {
		s.mu.marks[queue] = free[:len(free)-1]
		return free[len(free)-1]
	}
	return &mark{key: fmt.Sprintf("%s/taken/%x-%s", queue, int64(s.lease), rand.Text())}
}

func (s *Session) returnMark(queue string, m *mark) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.marks[queue] = append(s.mu.marks[queue], m)
}

// take removes an item, and reports whether this call has done so. With an error, it reports whether the call may have
// done so. If the response is lost, it retries the transaction, and a mark shows whether an earlier attempt removed the
// item. Once started, take ignores the end of ctx, because giving up could lose the item; leaveTimeout bounds it instead.
func (q *PriorityQueue) take(ctx context.Context, item *client.KeyValue) (taken bool, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	m := q.s.borrowMark(q.name)
	defer func() {
		if err == nil { // otherwise a delayed transaction may still overwrite the mark
			q.s.returnMark(q.name, m)
		}
	}()
	m.takes++
	key, number := string(item.Key), strconv.Itoa(m.takes)
	for retried := false; ; retried = true {
		res, err := q.s.client.Txn().
			If(client.Compare(client.CreateRevision(key), "=", item.CreateRevision)).
			Then(client.OpDelete(key), client.OpPut(m.key, number, client.WithLease(q.s.lease))).
			Else(client.OpGet(m.key)).Commit(ctx)
		if errors.Is(err, errs.LeaseNotFound) { // only the put fails so: the item is still there, and no attempt can remove it
			return false, asExpired(err, ErrSessionExpired)
		}
		if !retried && q.refused(ctx, item, err) {
			return false, err
		}
		if err == nil {
			if res.Succeeded {
				return true, nil
			}
			marks := res.Responses[0].GetResponseRange().Kvs
			if len(marks) > 0 || !retried {
				return len(marks) > 0 && string(marks[0].Value) == number, nil
			}
			// The mark ends with the lease, so its absence proves something only while the lease exists.
			if err = q.checkLease(ctx); err == nil {
				return false, nil
			}
		}
		if status.Code(err) != codes.Unavailable || ctx.Err() != nil {
			return true, fmt.Errorf("concurrency: the item %q may have been removed: %w", key, err)
		}
		sleep(ctx, retryPause)
	}
}

// refused reports whether a removal that has failed with err has certainly left the item in the queue.
func (q *PriorityQueue) refused(ctx context.Context, item *client.KeyValue, err error) bool {
	if !errors.Is(err, errs.NoSpace) && !errors.Is(err, errs.TooManyRequests) {
		return errors.Is(err, errs.PermissionDenied)
	}
	// The write that exceeds the quota is applied, and still gets an error. A write with too large an answer may, too.
	res, err := q.s.client.Get(ctx, string(item.Key), client.WithCountOnly())
	return err == nil && res.Count > 0
}

// checkLease returns ErrSessionExpired if the lease of the session has ended.
func (q *PriorityQueue) checkLease(ctx context.Context) error {
	res, err := q.s.client.TimeToLive(ctx, q.s.lease)
	if err == nil && res.TTL < 0 {
		return ErrSessionExpired
	}
	return err
}

// Queue is a PriorityQueue whose items have the same priority: the item that was added first comes first.
type Queue struct{ items *PriorityQueue }

// NewQueue returns the queue with this name. The session is needed for Dequeue only.
func NewQueue(s *Session, name string) *Queue { return &Queue{NewPriorityQueue(s, name)} }

// Enqueue adds an item. If it returns an error, the item may be in the queue nevertheless.
func (q *Queue) Enqueue(ctx context.Context, value string) error {
	return q.items.Enqueue(ctx, value, 0)
}

// Dequeue is like PriorityQueue.Dequeue.
func (q *Queue) Dequeue(ctx context.Context) (string, error) { return q.items.Dequeue(ctx) }
