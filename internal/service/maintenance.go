package service

import (
	"context"
	"runtime"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/rpc"
)

// status serves Maintenance.Status. It needs neither the disk nor a worker, so it also answers while the disk hangs.
func (s *Service) status(c *rpc.Call) {
	var r etcdserverpb.StatusRequest
	if !decode(c, &r) {
		return
	}
	view, raft := s.c.Machine.View(), s.c.Replica.Status()
	res := &etcdserverpb.StatusResponse{
		Header:           s.protoHeader(view.Keys.Revision),
		Version:          s.c.Version,
		DbSize:           max(int64(s.c.Machine.KnownBytes()), inUse(view)),
		DbSizeInUse:      inUse(view),
		DbSizeQuota:      max(int64(s.c.Quota), 0),
		Leader:           raft.Leader,
		RaftIndex:        raft.Commit,
		RaftTerm:         raft.Term,
		RaftAppliedIndex: view.Applied,
		StorageVersion:   s.c.StorageVersion,
		DowngradeInfo:    &etcdserverpb.DowngradeInfo{Enabled: view.Members.Downgrade != "", TargetVersion: view.Members.Downgrade},
		IsLearner:        raft.Learner,
	}
	for _, a := range view.Members.Alarms {
		res.Errors = append(res.Errors, a.String())
	}
	if raft.Leader == 0 {
		res.Errors = append(res.Errors, errs.NoLeader.Error())
	}
	for _, trouble := range []string{s.c.Space.Trouble(), s.c.Memory.Trouble()} {
		if trouble != "" {
			res.Errors = append(res.Errors, trouble)
		}
	}
	c.Reply(res)
}

// hashKV serves Maintenance.HashKV, which reads all keys.
func (s *Service) hashKV(c *rpc.Call) {
	var r etcdserverpb.HashKVRequest
	if !decode(c, &r) {
		return
	}
	s.inHashTurn(c, func() { s.answerHash(c, r.Revision) })
}

// maxHashes limits the hashes that are computed for clients at the same time; other calls wait. maxHashCalls limits
// all these calls, because each has a goroutine.
const (
	maxHashes    = 2
	maxHashCalls = 10_000
)

// inHashTurn keeps a call, and runs answer on a goroutine of its own when the call has its turn. A hash reads the
// whole store. On workers, a few hashes would delay all reads from the disk.
func (s *Service) inHashTurn(c *rpc.Call, answer func()) {
	if s.hashCalls.Add(1) > maxHashCalls {
		s.hashCalls.Add(-1)
		fail(c, errs.TooManyRequests)
		return
	}
	ctx := c.Keep().Context()
	s.waits.Go(func() {
		defer s.hashCalls.Add(-1)
		defer c.Flush()
		select {
		case s.hashes <- struct{}{}:
			defer func() { <-s.hashes }()
			answer()
		case <-ctx.Done():
			fail(c, ctx.Err())
		case <-s.drain:
			fail(c, errs.Stopped)
		case <-s.stop:
			fail(c, errs.Stopped)
		}
	})
}

// mayHash returns the reason why the caller may not have a hash of a view, or nil. The call may have waited since its
// access check.
func (s *Service) mayHash(view *machine.View, c *rpc.Call) error {
	by, err := s.access.PermissionsInView(view, c)
	if err != nil {
		return err
	}
	return by.Root()
}

func (s *Service) answerHash(c *rpc.Call, revision int64) {
	err := s.inView(func(view *machine.View) error {
		if err := s.mayHash(view, c); err != nil {
			return err
		}
		began := c.Now()
		h, err := view.Keys.HashWhile(revision, s.stillWanted(c.Context()))
		if err == nil {
			s.counts.hashKV.Observe(0, c.Now()-began)
			c.Reply(&etcdserverpb.HashKVResponse{
				Header: s.protoHeader(view.Keys.Revision), Hash: h.Hash, CompactRevision: h.Compacted, HashRevision: h.Revision,
			})
		}
		return err
	})
	if err != nil {
		fail(c, err)
	}
}

// runningHashPause is the time between two checks whether the hash of a compaction is complete.
const runningHashPause = 20 * time.Millisecond

// HashKV returns the hash of the keys up to a revision (0 for the current one), and the current revision. It is for
// the comparison of members. If a compaction at that revision is computing its hash, HashKV waits for it.
// Otherwise it reads all keys. Errors: errs.Compacted, errs.FutureRev, errs.Stopped, or that of ctx.
func (s *Service) HashKV(ctx context.Context, revision int64) (h mvcc.Hash, current int64, err error) {
	wanted := s.stillWanted(ctx)
	for s.c.Machine.View().Keys.HashRunning(revision) {
		if err := wanted(); err != nil {
			return h, 0, err
		}
		time.Sleep(runningHashPause)
	}
	err = s.inView(func(view *machine.View) (err error) {
		h, err = view.Keys.HashWhile(revision, wanted)
		current = view.Keys.Revision
		return err
	})
	return h, current, err
}

// stillWanted returns a function that returns an error when ctx has ended or the member is about to
// stop. A hash of many keys takes seconds, so the function also lets waiting goroutines run, and calls Config.LimitCPU.
func (s *Service) stillWanted(ctx context.Context) func() error {
	return func() error {
		runtime.Gosched()
		if s.c.LimitCPU != nil {
			s.c.LimitCPU()
		}
		select {
		case <-s.drain:
			return errs.Stopped
		default:
			return ctx.Err()
		}
	}
}

// hash serves Maintenance.Hash, the hash of the whole replicated state.
func (s *Service) hash(c *rpc.Call) {
	var r etcdserverpb.HashRequest
	if !decoded(c, r.UnmarshalVT(c.Payload())) {
		return
	}
	s.inHashTurn(c, func() { s.answerWholeHash(c) })
}

func (s *Service) answerWholeHash(c *rpc.Call) {
	for {
		view := s.c.Machine.View()
		if err := s.mayHash(view, c); err != nil {
			fail(c, err)
			return
		}
		began := c.Now()
		sum, err := view.Hash(s.stillWanted(c.Context()))
		switch {
		case outdated(err):
		case err != nil:
			fail(c, err)
			return
		default:
			s.counts.hash.Observe(0, c.Now()-began)
			c.Reply(&etcdserverpb.HashResponse{Header: s.protoHeader(view.Keys.Revision), Hash: sum})
			return
		}
	}
}

// leastInUse is the smallest size that inUse reports. It stands for the data other than keys:
// the members, the users, the applied index.
const leastInUse = 4 << 10

// inUse returns the size of all records that are not compacted, but at least leastInUse.
func inUse(view *machine.View) int64 { return max(view.Keys.InUse, leastInUse) }

// defragment serves Maintenance.Defragment. It answers after the files of the store have been rewritten.
func (s *Service) defragment(c *rpc.Call) {
	var r etcdserverpb.DefragmentRequest
	if !decoded(c, r.UnmarshalVT(c.Payload())) {
		return
	}
	c.Keep()
	s.c.Machine.Defragment(func(err error) {
		s.workers.do(c, func() {
			if err != nil {
				fail(c, err)
				return
			}
			c.Reply(&etcdserverpb.DefragmentResponse{})
		})
	})
}
