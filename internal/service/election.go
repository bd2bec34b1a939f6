package service

import (
	"context"
	"errors"

	"etcd.alt/api/electionpb"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/internal/recipe"
	"etcd.alt/internal/rpc"
)

// errNoLeaderKey is returned for a request without a leader key.
var errNoLeaderKey = errors.New(`"leader" field must be provided`)

// leadership converts the leader key of a request.
func leadership(k *electionpb.LeaderKey) (*recipe.Leadership, error) {
	if k == nil {
		return nil, errNoLeaderKey
	}
	return &recipe.Leadership{Name: k.Name, Key: k.Key, Revision: k.Rev, Lease: k.Lease}, nil
}

// campaign serves Election.Campaign. It returns when the caller leads.
func (s *Service) campaign(ctx context.Context, stream *rpc.Stream) error {
	var r electionpb.CampaignRequest
	if err := s.receiveCounted(ctx, stream, &r, &s.large.lasting); err != nil {
		return err
	}
	ctx, kv, cancel := s.waiting(ctx, stream)
	defer cancel()
	lease, err := s.session(ctx, r.Lease)
	if err != nil {
		return recipeError(err)
	}
	l, header, err := recipe.Campaign(ctx, kv, s.ticket(r.Name, lease, r.Value))
	if err != nil {
		return recipeError(err)
	}
	return stream.Send(&electionpb.CampaignResponse{Header: header, Leader: &electionpb.LeaderKey{Name: l.Name, Key: l.Key, Rev: l.Revision, Lease: l.Lease}})
}

// proclaim serves Election.Proclaim.
func (s *Service) proclaim(ctx context.Context, stream *rpc.Stream) error {
	var r electionpb.ProclaimRequest
	if err := s.receiveCounted(ctx, stream, &r, &s.large.running); err != nil {
		return err
	}
	l, err := leadership(r.Leader)
	if err != nil {
		return recipeError(err)
	}
	header, err := recipe.Proclaim(ctx, s.newLocalKV(stream), l, r.Value)
	if err != nil {
		return recipeError(err)
	}
	return stream.Send(&electionpb.ProclaimResponse{Header: header})
}

// leader serves Election.Leader.
func (s *Service) leader(ctx context.Context, stream *rpc.Stream) error {
	var r electionpb.LeaderRequest
	if err := s.receiveCounted(ctx, stream, &r, &s.large.running); err != nil {
		return err
	}
	kv := s.newLocalKV(stream)
	if err := s.leaders.wait(ctx, stream.Conn()); err != nil {
		return recipeError(err)
	}
	leader, header, err := recipe.Leader(ctx, kv, r.Name)
	if err != nil {
		return recipeError(err)
	}
	return stream.Send(&electionpb.LeaderResponse{Header: header, Kv: leader})
}

// observe serves Election.Observe. The stream runs until it is cancelled or fails.
func (s *Service) observe(ctx context.Context, stream *rpc.Stream) error {
	var r electionpb.LeaderRequest
	if err := s.receiveCounted(ctx, stream, &r, &s.large.lasting); err != nil {
		return err
	}
	ctx, kv, cancel := s.waiting(ctx, stream)
	defer cancel()
	return recipeError(recipe.Observe(ctx, kv, r.Name, func(leader *mvccpb.KeyValue, header *etcdserverpb.ResponseHeader) error {
		if err := context.Cause(ctx); err != nil {
			return err // a watch with waiting events does not check ctx
		}
		if err := s.access.CheckKey(kv.who); err != nil {
			return err
		}
		return stream.Send(&electionpb.LeaderResponse{Header: header, Kv: leader})
	}))
}

// resign serves Election.Resign.
func (s *Service) resign(ctx context.Context, stream *rpc.Stream) error {
	var r electionpb.ResignRequest
	if err := s.receiveCounted(ctx, stream, &r, &s.large.running); err != nil {
		return err
	}
	l, err := leadership(r.Leader)
	if err != nil {
		return recipeError(err)
	}
	header, err := recipe.Resign(ctx, s.newLocalKV(stream), l)
	if err != nil {
		return recipeError(err)
	}
	return stream.Send(&electionpb.ResignResponse{Header: header})
}
