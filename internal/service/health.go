package service

import (
	"context"
	"errors"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
)

// healthKey is the key that health checks read. It need not exist.
var healthKey = &etcdserverpb.RangeRequest{Key: []byte("health"), Limit: 1}

var errStalled = errors.New("a write, a very large request or the install of a snapshot exceeds the timeout of a request: check the disk")

// HasLeader reports whether a leader is known.
func (s *Service) HasLeader() bool { return s.c.Replica.Status().Leader != 0 }

// knowsLeader reports whether a leader is known, and this member would learn of another one.
func (s *Service) knowsLeader() bool { return s.HasLeader() && !s.c.Replica.Blocked() }

// followsLeader reports whether a leader is known, and this member is not stalled. Otherwise streams that require a leader
// are ended after some time.
func (s *Service) followsLeader() bool { return s.HasLeader() && !s.c.Replica.Stalled() }

// Alarmed reports whether any member has raised an alarm of this type.
func (s *Service) Alarmed(t etcdserverpb.AlarmType) bool {
	return s.c.Machine.View().Members.Alarmed(t)
}

// Learner reports whether this member is a learner.
func (s *Service) Learner() bool { return s.c.Replica.Status().Learner }

// ClusterVersion returns the version of the cluster, "" before it is decided.
func (s *Service) ClusterVersion() string { return s.c.Machine.View().Members.Version }

// SerializableRead reads one key of this member's state.
func (s *Service) SerializableRead() error {
	return s.inView(func(view *machine.View) error {
		_, err := view.Keys.Range(healthKey)
		return err
	})
}

// LinearizableRead reads one key after a read barrier. It blocks until the read is done or ctx
// ends. It fails while writes wait too long for the disk: the barrier of the only voter would not wait for them.
func (s *Service) LinearizableRead(ctx context.Context) error {
	if s.c.Replica.StageStalled() {
		return errStalled
	}
	if err := s.proposer.Barrier(ctx); err != nil {
		return err
	}
	return s.SerializableRead()
}
