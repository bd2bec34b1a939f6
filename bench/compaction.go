package main

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
)

// firstCompaction compacts at the current revision and returns the server's CPU time per deleted version.
// Totals would not be comparable, because a faster server has received more updates.
func (b *suite) firstCompaction(ctx context.Context, s *server, o *objects) (time.Duration, error) {
	d, err := b.dialQuietly(ctx, s)
	if err != nil {
		return 0, err
	}
	defer d.close()
	revision, spent, err := compactAndRest(ctx, s, d.conns[0])
	if err != nil {
		return 0, err
	}
	replaced := revision - 1 - int64(len(o.revisions)) // each change of an object has a revision
	if replaced <= 0 {
		return 0, errors.New("there was no update")
	}
	return spent / time.Duration(replaced), nil
}

// laterRounds is the number of compactions of laterCompactions. A member reads all its records in one of so many.
const laterRounds = 16

// laterCompactions is like firstCompaction for a server that is compacted regularly. Before each compaction,
// it updates a hundredth of the objects, at random.
func (b *suite) laterCompactions(ctx context.Context, s *server, o *objects) (time.Duration, error) {
	d, err := b.dialQuietly(ctx, s)
	if err != nil {
		return 0, err
	}
	defer d.close()
	rounds, updates := laterRounds, max(1, len(o.revisions)/100)
	if b.quick {
		rounds = 1
	}
	var total time.Duration
	for round := range rounds {
		if _, err := d.run(ctx, 2000+round, updates, o.update); err != nil {
			return 0, err
		}
		_, spent, err := compactAndRest(ctx, s, d.conns[0])
		if err != nil {
			return 0, err
		}
		total += spent
	}
	return total / time.Duration(rounds*updates), nil
}

// dialQuietly connects to a running server, and waits while other processes use the machine.
func (b *suite) dialQuietly(ctx context.Context, s *server) (*driver, error) {
	if err := s.running(); err != nil {
		return nil, err
	}
	b.quiet(ctx)
	return dial(s.addr, 1, kubeCallers)
}

// compactAndRest compacts at the current revision. It returns that revision, and the server's CPU time until it rests.
func compactAndRest(ctx context.Context, s *server, conn *grpc.ClientConn) (revision int64, spent time.Duration, err error) {
	head, err := get(ctx, conn, &etcdserverpb.RangeRequest{Key: objectName(0), CountOnly: true})
	if err != nil {
		return 0, 0, err
	}
	before, err := s.cpu()
	if err != nil {
		return 0, 0, err
	}
	req := &etcdserverpb.CompactionRequest{Revision: head.Header.Revision, Physical: true}
	if err := conn.Invoke(ctx, pathCompact, req, &etcdserverpb.CompactionResponse{}); err != nil {
		return 0, 0, err
	}
	const look, most = 500 * time.Millisecond, time.Minute
	last := before
	for waited := time.Duration(0); waited < most; waited += look {
		time.Sleep(look)
		now, err := s.cpu()
		if err != nil {
			return 0, 0, err
		}
		if now-last <= look/20 {
			return req.Revision, now - before, nil
		}
		last = now
	}
	return 0, 0, errors.New("the server does not come to rest")
}
