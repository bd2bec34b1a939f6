package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"etcd.alt/test/fault/outside"
)

// contend runs a contest with the official client, until ctx ends.
func contend(ctx context.Context, c *clientv3.Client, contest *outside.Contest, tell func(outside.Turn)) {
	contest.Run(ctx, func(ctx context.Context) (outside.Session, error) {
		alive, end := context.WithCancel(ctx)
		impatience := time.AfterFunc(outside.SessionWithin, end)
		s, err := concurrency.NewSession(c, concurrency.WithTTL(outside.SessionTTL), concurrency.WithContext(alive))
		if !impatience.Stop() || err != nil {
			end()
			return nil, errors.Join(err, context.Cause(alive))
		}
		one := session{s, c, end}
		if contest.Election {
			return &candidate{one, concurrency.NewElection(s, contest.Name)}, nil
		}
		return &locker{one, concurrency.NewMutex(s, contest.Name)}, nil
	}, tell)
}

// session is the part that locker and candidate share.
type session struct {
	*concurrency.Session
	c   *clientv3.Client
	end context.CancelFunc
}

func (s *session) Stall() { s.Orphan() }

func (s *session) Close() {
	s.Orphan()
	s.end()
}

// write writes the fencing token to key, guarded by the comparison in turn. The token is the creation
// revision that this comparison expects. write returns false only if the comparison is known to have
// failed.
func (s *session) write(ctx context.Context, turn clientv3.Cmp, key string) bool {
	token := turn.GetCompare().GetCreateRevision()
	res, err := s.c.Txn(ctx).If(turn).Then(clientv3.OpPut(key, fmt.Sprint(token))).Commit()
	return err != nil || res.Succeeded
}

// locker implements outside.Session for a lock.
type locker struct {
	session
	m *concurrency.Mutex
}

func (l *locker) Enter(ctx context.Context) error            { return l.m.Lock(ctx) }
func (l *locker) Proclaim(context.Context, string) bool      { return true }
func (l *locker) Write(ctx context.Context, key string) bool { return l.write(ctx, l.m.IsOwner(), key) }
func (l *locker) Leave(ctx context.Context) error            { return l.m.Unlock(ctx) }

// candidate implements outside.Session for an election.
type candidate struct {
	session
	e *concurrency.Election
}

func (c *candidate) Enter(ctx context.Context) error { return c.e.Campaign(ctx, "candidate") }
func (c *candidate) Leave(ctx context.Context) error { return c.e.Resign(ctx) }

func (c *candidate) Proclaim(ctx context.Context, value string) bool {
	return !errors.Is(c.e.Proclaim(ctx, value), concurrency.ErrElectionNotLeader)
}

func (c *candidate) Write(ctx context.Context, key string) bool {
	return c.write(ctx, clientv3.Compare(clientv3.CreateRevision(c.e.Key()), "=", c.e.Rev()), key)
}
