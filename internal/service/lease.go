package service

import (
	"cmp"
	"context"
	"errors"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/rpc"
)

// leaseGrant serves Lease.LeaseGrant. If the request has no ID, this member chooses one before the
// proposal, because all members must apply the same ID.
func (s *Service) leaseGrant(c *rpc.Call) {
	var r etcdserverpb.LeaseGrantRequest
	if !decode(c, &r) {
		return
	}
	s.beginGrant(c, r.ID, r.TTL, false)
}

// errOrphans refuses the ID of a lease that is missing in imported data. A grant does not attach the keys with that
// ID, but a restart after it does. So members would differ in the keys that the revocation deletes. The grant cannot
// attach them either, because its result must equal that of other versions.
var errOrphans = status.Error(codes.FailedPrecondition, "etcdserver: keys of a missing lease have this ID; delete them, or use another ID")

// beginGrant checks and proposes a grant. caughtUp is as for beginPut.
func (s *Service) beginGrant(c *rpc.Call, id, ttl int64, caughtUp bool) {
	if !s.hasRoom(machine.CostOfGrant, 0, itemMemory) {
		s.refuse(c, errs.NoSpace)
		return
	}
	by, err := s.access.CallerPermissions(c)
	if err == nil && s.c.Machine.View().Leases.HasOrphans(id) {
		if !caughtUp { // the client may have deleted the keys through another member
			s.afterBarrier(c, func() { s.beginGrant(c, id, ttl, true) })
			return
		}
		err = errOrphans
	}
	payload := c.Payload()
	// The log gets the TTL that is granted. Otherwise a replay with a lower election timeout would shorten the lease.
	if least := s.c.Machine.MinTTL(); err == nil && (id == 0 || ttl < least) {
		r := etcdserverpb.LeaseGrantRequest{ID: cmp.Or(id, s.newLeaseID()), TTL: max(ttl, least)}
		access.AuditRequest(c, &r)
		payload, err = r.MarshalVT()
	}
	if err != nil {
		fail(c, err)
		return
	}
	s.proposePayload(c, requestLeaseGrant, payload, footprint{}, by.Subject, answerGrant)
}

// newLeaseID returns a new positive ID.
func (s *Service) newLeaseID() (id int64) {
	for id == 0 {
		id = int64(s.proposer.NewID() & math.MaxInt64)
	}
	return id
}

func answerGrant(s *Service, c *rpc.Call, r *machine.Result) {
	h := s.header(r.Revision)
	b := pbwire.AppendUint(h.AppendTo(nil), 2, uint64(r.Granted.ID))
	c.Reply(encoded(pbwire.AppendUint(b, 3, uint64(r.Granted.TTL))))
}

// leaseRevoke serves Lease.LeaseRevoke.
func (s *Service) leaseRevoke(c *rpc.Call) {
	var r etcdserverpb.LeaseRevokeRequest
	if !decode(c, &r) {
		return
	}
	if !s.c.Machine.View().Auth.Enabled {
		s.beginRevoke(c, r.ID, false)
		return
	}
	// When the entry is applied, the auth revision is not compared for the role root, or for a lease without keys.
	// So the token must be checked against all acknowledged changes here.
	id := r.ID
	s.afterBarrier(c, func() { s.beginRevoke(c, id, true) })
}

// beginRevoke does the same as beginPut for the revocation of a lease.
func (s *Service) beginRevoke(c *rpc.Call, id int64, caughtUp bool) {
	by, err := s.access.CallerPermissions(c)
	if err == nil {
		err = by.Auth.CheckUser(by.Subject) // a lease without keys needs no permission
	}
	if err == nil {
		err = by.Lease(auth.Write, id)
	}
	if s.access.MaybeStale(err, caughtUp) {
		s.afterBarrier(c, func() { s.beginRevoke(c, id, true) })
		return
	}
	if err != nil {
		fail(c, err)
		return
	}
	s.propose(c, requestLeaseRevoke, by.Subject, answerCompact)
}

// leaseTimeToLive serves Lease.LeaseTimeToLive.
func (s *Service) leaseTimeToLive(ctx context.Context, stream *rpc.Stream) error {
	var r etcdserverpb.LeaseTimeToLiveRequest
	if err := s.receiveCounted(ctx, stream, &r, &s.large.running); err != nil {
		return err
	}
	who := s.access.LastingCredentialOf(stream)
	if r.Keys {
		if err := s.lists.wait(ctx, stream.Conn()); err != nil {
			return toStatus(err)
		}
		err := s.access.RetryAfterBarrier(ctx, func() error {
			by, err := s.access.PermissionsAfterBarrier(ctx, who)
			if err == nil {
				err = by.Lease(auth.Read, r.ID)
			}
			return err
		})
		if err != nil {
			return toStatus(err)
		}
	}
	res, err := s.timeToLive(ctx, who, &r)
	switch {
	case errors.Is(err, errs.LeaseNotFound):
		res = &etcdserverpb.LeaseTimeToLiveResponse{ID: r.ID, TTL: -1}
	case err != nil:
		return toStatus(err)
	}
	res.Header = s.protoHeader(s.c.Machine.View().Keys.Revision)
	return stream.Send(res)
}

// timeToLive returns the leader's answer, if the caller may read its keys.
func (s *Service) timeToLive(ctx context.Context, who access.Credential, r *etcdserverpb.LeaseTimeToLiveRequest) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
	if r.Keys && s.c.Machine.View().Leases.CountKeys(r.ID, shortScan+1) > shortScan {
		// Without a leader, each call keeps its slot until it times out. The waiting calls must not add up these times.
		wait, cancel := context.WithTimeoutCause(ctx, s.c.RequestTimeout, errs.Timeout)
		defer cancel()
		if err := s.keyScans.enter(wait); err != nil {
			return nil, err
		}
		defer s.keyScans.leave()
	}
	res, err := s.lessor.TimeToLive(ctx, r.ID, r.Keys)
	if err == nil && r.Keys {
		// The leader may have newer keys of the lease, and newer permissions for them.
		if err = s.proposer.CatchUp(ctx); err == nil {
			err = s.mayRead(ctx, who, res.Keys)
		}
	}
	return res, err
}

// mayRead returns the reason why the caller may not read all of keys, or nil.
func (s *Service) mayRead(ctx context.Context, who access.Credential, keys [][]byte) error {
	by, err := s.access.PermissionsAfterBarrier(ctx, who)
	if err != nil || by.Root() == nil {
		return err
	}
	for _, key := range keys {
		if err := by.Keys(auth.Read, key, nil); err != nil {
			return err
		}
	}
	return nil
}

// fewLeases is the largest number of leases that leaseLeases lists without waiting for a turn.
const fewLeases = smallReply / 12

// leaseLeases serves Lease.LeaseLeases. The leases are in the order of their expiry, as far as
// this member knows it.
func (s *Service) leaseLeases(ctx context.Context, stream *rpc.Stream) error {
	var r etcdserverpb.LeaseLeasesRequest
	if err := s.receiveCounted(ctx, stream, &r, &s.large.running); err != nil {
		return err
	}
	who := s.access.LastingCredentialOf(stream)
	if err := s.awaitBarrier(ctx); err != nil {
		return toStatus(err)
	}
	if s.c.Machine.View().Leases.Len() > fewLeases {
		if err := s.lists.wait(ctx, stream.Conn()); err != nil {
			return toStatus(err)
		}
	}
	res, err := s.listLeases(ctx, who)
	if err != nil {
		return toStatus(err)
	}
	return stream.Send(res)
}

// listLeases returns the response of LeaseLeases.
func (s *Service) listLeases(ctx context.Context, who access.Credential) (encoded, error) {
	if s.c.Machine.View().Leases.Len() > shortScan {
		if err := s.listScans.enter(ctx); err != nil {
			return nil, err
		}
		defer s.listScans.leave()
	}
	view := s.c.Machine.View()
	by, err := s.access.Permissions(view, who)
	if err == nil {
		err = by.Auth.CheckUser(by.Subject)
	}
	if err != nil {
		return nil, err
	}
	ids := s.lessor.ByExpiry(view.Leases)
	for _, id := range ids {
		if err := by.Lease(auth.Read, id); err != nil {
			return nil, err
		}
	}
	h := s.header(view.Keys.Revision)
	b := h.AppendTo(nil)
	for _, id := range ids {
		b = protowire.AppendTag(b, 2, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(pbwire.SizeUint(1, uint64(id))))
		b = pbwire.AppendUint(b, 1, uint64(id))
	}
	return b, nil
}
