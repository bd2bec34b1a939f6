package concurrency

import (
	"context"
	"errors"
	"iter"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/client"
	"etcd.alt/internal/recipe"
)

var (
	// ErrElectionNotLeader is returned if the session does not lead.
	ErrElectionNotLeader = recipe.ErrNotLeader
	// ErrElectionNoLeader is returned by Leader if there is none.
	ErrElectionNoLeader = recipe.ErrNoLeader
	// ErrCampaignExpired is returned if the session ends before the election is won.
	ErrCampaignExpired = recipe.ErrCampaignExpired
)

// Election has one session as its leader at a time. It must be used by one goroutine at a time.
type Election struct {
	s      *Session
	name   string
	won    *recipe.Leadership // nil if the session does not lead
	user   *user              // of won
	header *client.ResponseHeader
}

// NewElection returns the election with this name. The session does not lead yet.
func NewElection(s *Session, name string) *Election { return &Election{s: s, name: name} }

// ResumeElection returns an election that the session has won before, for example in another
// process. key and rev are the values that Key and Rev returned after that win.
func ResumeElection(s *Session, name, key string, rev int64) *Election {
	u := s.use(name)
	s.noteWon(u, rev)
	return &Election{s: s, name: name, user: u, won: &recipe.Leadership{Name: []byte(name), Key: []byte(key), Revision: rev, Lease: int64(s.lease)}}
}

// Campaign blocks until the session leads, and proclaims value. Sessions are elected in the order of their calls.
// If ctx ends, the session stops being a candidate, unless another of its Elections with this name leads or is
// campaigning. A failed Campaign does not end a leadership that the session already has, but the value may then be
// either the old one or the new one.
func (e *Election) Campaign(ctx context.Context, value string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	u := e.s.use(e.name)
	won, header, err := recipe.Campaign(ctx, e.s.queueing(e.name), e.s.ticket(e.name, value))
	if err != nil {
		if e.won != nil && e.s.lost(e.won.Key, e.won.Revision) {
			e.s.forget(e.user)
			e.won = nil
		}
		return errors.Join(asExpired(err, ErrCampaignExpired), e.s.unuse(u))
	}
	e.s.forget(e.user) // of an earlier Campaign
	e.s.noteWon(u, won.Revision)
	e.won, e.user, e.header = won, u, header
	return nil
}

// Proclaim changes the leader's value.
func (e *Election) Proclaim(ctx context.Context, value string) error {
	if e.won == nil {
		return ErrElectionNotLeader
	}
	kv := e.s.client.Recipes(nil)
	err := recipe.Recall(ctx, kv, e.won)
	if err == nil {
		var header *client.ResponseHeader
		if header, err = recipe.Proclaim(ctx, kv, e.won, []byte(value)); err == nil {
			e.header = header
		}
	}
	if errors.Is(err, ErrElectionNotLeader) {
		e.won = nil
		err = errors.Join(err, e.s.unuse(e.user))
	}
	return err
}

// Resign ends the leadership of the session, including for its other Elections with this name. The next
// candidate then becomes the leader. If this Election does not lead, Resign does nothing and returns
// nil. After an error, the session retries as for Mutex.Unlock, unless another of its Elections leads.
func (e *Election) Resign(ctx context.Context) error {
	if e.won == nil {
		return nil
	}
	e.s.forget(e.user) // before the deletion, so that a late write of the key counts as unused
	header, err := e.resign(ctx)
	if err != nil {
		e.s.retry(e.user)
		return err
	}
	e.s.forgetLeaders(e.user)
	if err := e.s.part(ctx, e.user); err != nil { // a delayed transaction may have written the key again
		return err
	}
	e.won, e.header = nil, header
	return nil
}

func (e *Election) resign(ctx context.Context) (*client.ResponseHeader, error) {
	kv := e.s.client.Recipes(nil)
	if err := recipe.Recall(ctx, kv, e.won); err != nil && !errors.Is(err, ErrElectionNotLeader) {
		return nil, err
	}
	return recipe.Resign(ctx, kv, e.won)
}

// Leader returns the record of the current leader. Its Value is the proclaimed value, and its
// CreateRevision is a fencing token.
func (e *Election) Leader(ctx context.Context) (*client.KeyValue, error) {
	kv, _, err := recipe.Leader(ctx, e.s.client.Recipes(nil), []byte(e.name))
	return kv, err
}

// Observe calls the function Observe for this election.
func (e *Election) Observe(ctx context.Context) iter.Seq2[*client.GetResponse, error] {
	return Observe(ctx, e.s.client, e.name)
}

// Observe yields the leader of the election with this name, later leaders, and the changes of a
// leader's value. Kvs has one record, that of the leader. The sequence runs until the caller leaves
// the loop or an error occurs, including the end of ctx. The error is the last element. Observe
// needs no session.
//
// When a leadership ends, Observe continues with the current leader. So it may skip short leaderships and old values.
func Observe(ctx context.Context, c *client.Client, name string) iter.Seq2[*client.GetResponse, error] {
	return func(yield func(*client.GetResponse, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stopped := false
		err := recipe.Observe(ctx, c.Recipes(nil), []byte(name), func(kv *mvccpb.KeyValue, header *etcdserverpb.ResponseHeader) error {
			if !yield(&client.GetResponse{Header: header, Kvs: []*client.KeyValue{kv}}, nil) {
				stopped = true
				return context.Canceled
			}
			return nil
		})
		if !stopped {
			yield(nil, err)
		}
	}
}

// Key returns the key that exists while the session leads, or "" if it does not lead.
func (e *Election) Key() string {
	if e.won == nil {
		return ""
	}
	return string(e.won.Key)
}

// Rev returns the fencing token of the leadership, or 0 if the session does not lead.
func (e *Election) Rev() int64 {
	if e.won == nil {
		return 0
	}
	return e.won.Revision
}

// Header returns the response header of this Election's last successful Campaign, Proclaim or Resign.
func (e *Election) Header() *client.ResponseHeader { return e.header }
