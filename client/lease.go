package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// Responses about leases.
type (
	// LeaseGrantResponse has the ID of the lease (convert it to LeaseID) and its TTL in seconds.
	LeaseGrantResponse = etcdserverpb.LeaseGrantResponse
	// LeaseRevokeResponse only has a Header.
	LeaseRevokeResponse = etcdserverpb.LeaseRevokeResponse
	// LeaseTimeToLiveResponse has the remaining seconds in TTL, and the granted seconds in GrantedTTL. Keys has the
	// attached keys, if WithAttachedKeys was given.
	LeaseTimeToLiveResponse = etcdserverpb.LeaseTimeToLiveResponse
	// LeaseLeasesResponse has the IDs of the leases in Leases.
	LeaseLeasesResponse = etcdserverpb.LeaseLeasesResponse
	// LeaseKeepAliveResponse has the renewed TTL of the lease in seconds.
	LeaseKeepAliveResponse = etcdserverpb.LeaseKeepAliveResponse
)

// NoLease is the lease of keys without a lease.
const NoLease LeaseID = 0

// Grant creates a lease with a TTL in seconds. The response has the TTL in force, which may be
// longer. If the lease is not kept alive for its TTL, it ends, and its keys (WithLease) are
// deleted.
func (c *Client) Grant(ctx context.Context, ttl int64) (*LeaseGrantResponse, error) {
	return call[LeaseGrantResponse](ctx, c, methodLeaseGrant, &etcdserverpb.LeaseGrantRequest{TTL: ttl})
}

// Revoke ends a lease and deletes its keys.
func (c *Client) Revoke(ctx context.Context, id LeaseID) (*LeaseRevokeResponse, error) {
	return call[LeaseRevokeResponse](ctx, c, methodLeaseRevoke, &etcdserverpb.LeaseRevokeRequest{ID: int64(id)})
}

// LeaseOption is an option of TimeToLive.
type LeaseOption func(*etcdserverpb.LeaseTimeToLiveRequest)

// WithAttachedKeys returns the keys of the lease, too.
func WithAttachedKeys() LeaseOption {
	return func(r *etcdserverpb.LeaseTimeToLiveRequest) { r.Keys = true }
}

// TimeToLive returns the remaining time of a lease in seconds. If the lease does not exist, TTL is -1
// and the error is nil.
func (c *Client) TimeToLive(ctx context.Context, id LeaseID, options ...LeaseOption) (*LeaseTimeToLiveResponse, error) {
	req := &etcdserverpb.LeaseTimeToLiveRequest{ID: int64(id)}
	for _, o := range options {
		o(req)
	}
	return call[LeaseTimeToLiveResponse](ctx, c, methodLeaseTimeToLive, req)
}

// Leases returns all leases.
func (c *Client) Leases(ctx context.Context) (*LeaseLeasesResponse, error) {
	return call[LeaseLeasesResponse](ctx, c, methodLeaseLeases, &etcdserverpb.LeaseLeasesRequest{})
}

// KeepAliveOnce renews a lease once. For each half second without an answer, it also tries one more
// endpoint. The error is errs.LeaseNotFound if the lease does not exist.
func (c *Client) KeepAliveOnce(ctx context.Context, id LeaseID) (*LeaseKeepAliveResponse, error) {
	var res *LeaseKeepAliveResponse
	ctx = withOwnTurn(ctx)
	err := c.repeat(ctx, methodLeaseKeepAlive, func(token string) (err error) {
		res, err = c.renew(ctx, token, id)
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case res.TTL <= 0:
		return nil, &answered{errs.LeaseNotFound}
	}
	return res, nil
}

// renewPatience is the time after which renew tries another member.
const renewPatience = 500 * time.Millisecond

// renew returns the first answer to a keep-alive. It starts with one member, and tries one more
// each time that renewPatience has passed. If a member is unavailable, the other attempts go on, and it is tried again later.
// A lease may be renewed more than once.
func (c *Client) renew(ctx context.Context, token string, id LeaseID) (*LeaseKeepAliveResponse, error) {
	type outcome struct {
		res *LeaseKeepAliveResponse
		err error
	}
	endpoints := max(c.members.count(), 1)
	outcomes := make(chan outcome, endpoints)
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // before the wait
	more := time.NewTicker(renewPatience)
	defer more.Stop()
	var asked members
	running := 0
	begin := func() {
		running++
		attempts.Go(func() {
			res, err := c.renewAt(ctx, token, id, &asked)
			outcomes <- outcome{res, err}
		})
	}
	for begin(); ; {
		select {
		case o := <-outcomes:
			if running--; o.err == nil || running == 0 || !c.mayRepeat(ctx, methodLeaseKeepAlive, o.err) {
				return o.res, o.err
			}
		case <-more.C:
			if running < endpoints {
				begin()
			}
		}
	}
}

// renewAt sends a keep-alive to a member without a running attempt, if there is one.
func (c *Client) renewAt(ctx context.Context, token string, id LeaseID, asked *members) (*LeaseKeepAliveResponse, error) {
	stream, err := c.openKeepAlive(ctx, token, asked)
	if err != nil {
		return nil, err
	}
	defer asked.remove(stream)
	if err := sendTo(ctx, stream, &etcdserverpb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil {
		return nil, err
	}
	return receive[LeaseKeepAliveResponse](ctx, stream)
}

// ErrKeepAliveHalted is returned by KeepAlive if the client was closed.
var ErrKeepAliveHalted = errors.New("client: keep-alive has ended")

// KeepAliveOption is an option of KeepAlive.
type KeepAliveOption func(*keepAliveOptions)

type keepAliveOptions struct{ deadline time.Time }

// WithGranted gives KeepAlive the time at which Grant was called, and the granted TTL. Without it, KeepAlive considers
// the lease lost if the first answer takes more than five seconds.
func WithGranted(asked time.Time, seconds int64) KeepAliveOption {
	return func(o *keepAliveOptions) { o.deadline = asked.Add(lifeOf(seconds)) }
}

// KeepAlive renews a lease three times in each TTL, even if connections and members are lost. The channel delivers
// the responses; they are dropped while it is full. It is closed when ctx or the lease ends, when the client is
// closed, or when a whole TTL passes without an answered renewal. It is also closed if the user lacks write
// permission for any key of the lease.
func (c *Client) KeepAlive(ctx context.Context, id LeaseID, options ...KeepAliveOption) (<-chan *LeaseKeepAliveResponse, error) {
	if err := ctx.Err(); err != nil {
		return nil, &ended{err, ""}
	}
	o := keepAliveOptions{deadline: time.Now().Add(firstTTL)}
	for _, option := range options {
		option(&o)
	}
	return c.keeper.keep(ctx, c, id, o.deadline)
}
