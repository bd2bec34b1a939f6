package concurrency

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/internal/recipe"
)

// STM is software transactional memory: the view of the cluster that NewSTM passes to its apply
// function. It belongs to the goroutine that runs the function.
//
// All reads see the same revision. The writes are applied atomically, and only if no key that was read
// has changed since that revision. So transactions are strictly serializable.
//
// If a read fails, Get and Rev do not return: they end the function by a panic, which NewSTM turns
// into an error.
type STM interface {
	// Get returns the value of a key, taking this transaction's earlier Put and Del calls into account.
	// It returns "" if the key does not exist.
	Get(key string) string
	// Rev returns the mod revision of a key before the transaction, or 0 if the key does not exist.
	Rev(key string) int64
	// Put writes a key when the transaction is committed. The options are those of client.OpPut.
	// To keep the value, pass the result of Get: with client.WithIgnoreValue, a later Get returns "".
	Put(key, value string, opts ...client.OpOption)
	// Del deletes a key when the transaction is committed.
	Del(key string)
}

// NewSTM runs apply and commits what it has written:
//
//	_, err := concurrency.NewSTM(ctx, c, func(s concurrency.STM) error {
//		balance, err := strconv.Atoi(s.Get("account"))
//		if err != nil {
//			return err
//		}
//		s.Put("account", strconv.Itoa(balance-10))
//		return nil
//	})
//
// If a key that apply has read changes before the writes are committed, NewSTM runs apply again with
// the new values. So apply must have no other effects. If apply returns an error, the transaction ends
// without a write. The number of keys is limited by the operations that a member accepts in a
// transaction (--max-txn-ops).
//
// If repeated conflicts have cost a second in failed commits, NewSTM pauses for up to half a second before each further attempt.
// Competing transactions commit in no particular order.
//
// If the answer to the commit is lost, NewSTM returns the error. The writes may still have been
// applied, and NewSTM does not repeat them.
func NewSTM(ctx context.Context, c *client.Client, apply func(STM) error) (*client.TxnResponse, error) {
	return retrySTM(ctx, c, apply, contention{})
}

func retrySTM(ctx context.Context, c *client.Client, apply func(STM) error, lost contention) (*client.TxnResponse, error) {
	for {
		s := &memory{ctx: ctx, client: c, reads: map[string]*client.KeyValue{}, writes: map[string]write{}}
		err := s.run(apply)
		if s.compacted {
			continue // the revision of the reads is gone
		}
		if err != nil {
			return nil, err
		}
		began := time.Now()
		res, err := s.commit()
		if err != nil || res.Succeeded {
			return res, err
		}
		lost.backOff(ctx, time.Since(began))
	}
}

// A transaction retries at once until its failed commits have reached both limits. Even among few competitors, it may lose
// many times in a row. Pauses would then only favour the others.
const eagerConflicts, eagerTime = 8, time.Second

// contention tracks the failed commits of a transaction. The time in the apply function does not count.
type contention struct {
	conflicts int
	eager     time.Duration // in commits, until the limits were reached
	competed  time.Duration // in commits and pauses since then
}

// backOff records a failed commit and its duration. It pauses if the limits were reached before.
func (c *contention) backOff(ctx context.Context, commit time.Duration) {
	if c.conflicts++; c.conflicts <= eagerConflicts || c.eager < eagerTime {
		c.eager += commit
		return
	}
	began := time.Now()
	recipe.BackOff(ctx, c.competed+commit)
	c.competed += commit + time.Since(began)
}

// write is a put, or a delete.
type write struct {
	value string // "" after a delete
	op    client.Op
}

type memory struct {
	ctx       context.Context
	client    *client.Client
	revision  int64 // of all reads, 0 before the first one
	header    *client.ResponseHeader
	reads     map[string]*client.KeyValue // nil for keys that do not exist
	writes    map[string]write
	compacted bool // a read has failed with errs.Compacted
}

// readError is the panic value that carries a read's error out of the apply function.
type readError struct{ error }

func (s *memory) run(apply func(STM) error) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			failed, ok := reason.(readError)
			if !ok {
				panic(reason)
			}
			err = failed.error
		}
	}()
	return apply(s)
}

func (s *memory) read(key string) *client.KeyValue {
	if kv, known := s.reads[key]; known {
		return kv
	}
	// Read a range, because a Leasing client may answer a single-key read with an old revision.
	res, err := s.client.Get(s.ctx, key, client.WithRange(key+"\x00"), client.WithRev(s.revision))
	if err != nil {
		s.compacted = errors.Is(err, errs.Compacted)
		panic(readError{err})
	}
	if s.revision == 0 {
		s.revision, s.header = res.Header.Revision, res.Header
	}
	var kv *client.KeyValue
	if len(res.Kvs) > 0 {
		kv = res.Kvs[0]
	}
	s.reads[key] = kv
	return kv
}

// Get implements STM.
func (s *memory) Get(key string) string {
	if w, written := s.writes[key]; written {
		return w.value
	}
	return string(s.read(key).GetValue())
}

// Rev implements STM.
func (s *memory) Rev(key string) int64 { return s.read(key).GetModRevision() }

// Put implements STM.
func (s *memory) Put(key, value string, opts ...client.OpOption) {
	s.writes[key] = write{value: value, op: client.OpPut(key, value, opts...)}
}

// Del implements STM.
func (s *memory) Del(key string) {
	s.writes[key] = write{op: client.OpDelete(key)}
}

// commit applies the writes, unless a key that was read has changed.
func (s *memory) commit() (*client.TxnResponse, error) {
	if len(s.writes) == 0 { // all reads are of one revision already
		return &client.TxnResponse{Header: s.header, Succeeded: true}, nil
	}
	var unchanged []client.Cmp
	for key, kv := range s.reads {
		unchanged = append(unchanged, client.Compare(client.ModRevision(key), "=", kv.GetModRevision()))
	}
	var ops []client.Op
	for _, key := range slices.Sorted(maps.Keys(s.writes)) {
		ops = append(ops, s.writes[key].op)
	}
	return s.client.Txn().If(unchanged...).Then(ops...).Commit(s.ctx)
}
