package server

import (
	"context"
	"net/http"
	"slices"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/version"
	"etcd.alt/internal/member"
	"etcd.alt/internal/peer"
	"etcd.alt/internal/service"
)

// handler serves the requests of other members: raft's messages, and the endpoints for
// members, versions, hashes and leases.
func (p *peers) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/raft", p.transport.Handler())
	mux.Handle("/raft/", p.transport.Handler())
	mux.Handle("/", p.afterReplay(peer.Management{
		ClusterID:        p.m.state.Data.Identity.ClusterID,
		Members:          func() []peer.Member { return peerMembers(p.m.state.View().Members.Members) },
		Promote:          p.servePromote,
		HashKV:           p.serveHash,
		Position:         p.m.position,
		DowngradeEnabled: p.serveDowngrade,
		RenewLease:       p.serveRenew,
		RenewLeases:      p.serveRenewBatch,
		LeaseTimeToLive:  p.serveTimeToLive,
		State:            p.serveState,
		Versions: func() peer.Versions {
			return peer.Versions{Server: version.Server, Cluster: clusterVersion(p.m.state.View().Members), Storage: version.Storage}
		},
	}.Handler()))
	return mux
}

// afterReplay delays requests until the log is replayed. An earlier state may lack an alarm, or the record that a member has
// started. A member that has lost its data would then start again, and vote. Entries above the commit index on disk need a leader, so
// they may still be missing.
//
// A list in which all members have started is sent at once. It can only refuse such a member, which waits for newTimeout at most.
func (p *peers) afterReplay(pages http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/members" || !allStarted(p.m.state.View().Members.Members) {
			if err := p.m.await(r.Context(), p.m.replayed); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
		}
		pages.ServeHTTP(w, r)
	})
}

// allStarted reports whether there are members, and each has published its client URLs.
func allStarted(members []member.Member) bool {
	return len(members) > 0 && !slices.ContainsFunc(members, func(m member.Member) bool { return len(m.ClientURLs) == 0 })
}

func clusterVersion(v *member.View) string {
	if v.Version == "" {
		return "not_decided"
	}
	return v.Version
}

func peerMembers(members []member.Member) []peer.Member {
	out := make([]peer.Member, len(members))
	for i, m := range members {
		out[i] = peer.Member(m)
	}
	return out
}

// Some endpoints need the service. They wait for it, because another member may send requests
// before this one serves clients.

func (p *peers) servePromote(ctx context.Context, id uint64, authorization string) ([]peer.Member, error) {
	s, err := p.m.services(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.PromoteFor(ctx, id, authorization); err != nil {
		return nil, err
	}
	return peerMembers(s.Members()), nil
}

func (p *peers) serveHash(ctx context.Context, revision int64) (peer.Hash, error) {
	s, err := p.m.services(ctx)
	if err != nil {
		return peer.Hash{}, err
	}
	h, current, err := s.HashKV(ctx, revision)
	if h.Disputed {
		return peer.Hash{}, errs.Compacted // the other member then compares nothing
	}
	return peer.Hash{Current: current, Hash: h.Hash, CompactRevision: h.Compacted, Revision: h.Revision}, err
}

func (p *peers) serveDowngrade(ctx context.Context) (bool, error) {
	s, err := p.m.services(ctx)
	if err != nil {
		return false, err
	}
	return s.Downgrading(ctx)
}

func (p *peers) serveRenew(ctx context.Context, id int64) (int64, error) {
	s, err := p.m.services(ctx)
	if err != nil {
		return 0, err
	}
	return s.RenewHere(ctx, id)
}

func (p *peers) serveRenewBatch(ctx context.Context, ids []int64) ([]int64, error) {
	s, err := p.m.services(ctx)
	if err != nil {
		return nil, err
	}
	return s.RenewBatchHere(ctx, ids)
}

func (p *peers) serveTimeToLive(ctx context.Context, id int64, keys bool) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
	s, err := p.m.services(ctx)
	if err != nil {
		return nil, err
	}
	return s.TimeToLiveHere(ctx, id, keys)
}

// services returns the service. It blocks until m.ready is closed, the member stops, or ctx
// ends.
func (m *Member) services(ctx context.Context) (*service.Service, error) {
	if err := m.await(ctx, m.ready); err != nil {
		return nil, err
	}
	return m.service, nil
}
