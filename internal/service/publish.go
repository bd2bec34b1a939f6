package service

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/version"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/member"
)

// Announce publishes this member's name and client URLs through the log, unless the cluster already
// has them or has removed this member. It retries lost proposals until one is applied, ctx ends or
// the replica stops.
func (s *Service) Announce(ctx context.Context, name string, clientURLs []string) error {
	for {
		members := s.c.Machine.View().Members
		self, ok := members.Get(s.c.MemberID)
		switch {
		case ok && self.Name == name && slices.Equal(self.ClientURLs, clientURLs), members.IsRemoved(s.c.MemberID):
			return nil
		case !ok: // this member is joining, and has not applied its addition yet
			if err := s.pause(ctx); err != nil {
				return err
			}
			continue
		}
		err := s.proposeAndWait(ctx, &etcdserverpb.InternalRaftRequest{ClusterMemberAttrSet: &etcdserverpb.ClusterMemberAttrSetRequest{
			Member_ID:        s.c.MemberID,
			MemberAttributes: &etcdserverpb.MemberAttributes{Name: name, ClientUrls: clientURLs},
		}})
		if err != nil && (!isLost(err) || errors.Is(err, errs.Stopped)) {
			return err
		}
		if err != nil {
			if err := s.pause(ctx); err != nil {
				return err
			}
		}
	}
}

// pause waits for announcePause. It returns an error when ctx or the replica ends.
func (s *Service) pause(ctx context.Context) error {
	select {
	case <-time.After(announcePause):
		return nil
	case <-s.c.Replica.Done():
		return cmp.Or(s.c.Replica.Err(), error(errs.Stopped))
	case <-ctx.Done():
		return ctx.Err()
	}
}

// announcePause is the time between two tries of Announce.
const announcePause = 20 * time.Millisecond

// SetClusterVersion sets the version of the cluster.
func (s *Service) SetClusterVersion(ctx context.Context, v version.Number) error {
	return s.proposeAndWait(ctx, &etcdserverpb.InternalRaftRequest{ClusterVersionSet: &etcdserverpb.ClusterVersionSetRequest{Ver: v.String()}})
}

// CurrentMembers returns the members, alarms and versions after a read barrier. The view stays the same as long as
// they do not change.
func (s *Service) CurrentMembers(ctx context.Context) (*member.View, error) {
	if err := s.awaitBarrier(ctx); err != nil {
		return nil, err
	}
	return s.c.Machine.View().Members, nil
}

// Leads reports whether this member is the leader.
func (s *Service) Leads() bool { return s.c.Replica.Status().Leader == s.c.MemberID }

// Compact compacts the history before revision. It does not wait until the space is freed.
// Errors: errs.Compacted, errs.FutureRev, errs.Corrupt, failures to propose.
func (s *Service) Compact(ctx context.Context, revision int64) error {
	return s.proposeAndWait(ctx, &etcdserverpb.InternalRaftRequest{Compaction: &etcdserverpb.CompactionRequest{Revision: revision}})
}

// proposeAndWait proposes a request of this member and waits until it is applied.
func (s *Service) proposeAndWait(ctx context.Context, r *etcdserverpb.InternalRaftRequest) error {
	_, err := s.proposer.Propose(ctx, auth.Subject{}, r)
	return err
}
