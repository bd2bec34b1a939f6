package server

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/version"
	"etcd.alt/internal/member"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/peer"
	"etcd.alt/internal/raft"
)

// peers connects a member with the other members of the published membership.
type peers struct {
	m         *Member
	transport *peer.Transport
	client    *peer.Client
	changed   chan struct{}       // of capacity 1: the membership may have changed
	known     map[uint64][]string // peer URLs in use, by member
	chronicle *chronicle
	saidGone  sync.Once
	copying   atomic.Bool // the state is being sent to a corrupt member
}

// ownPeerURLs returns the URLs at which a joining member answers this one, in the order in which it tries them. They
// include those of the membership, because --initial-advertise-peer-urls may be missing or outdated after the first start.
func (m *Member) ownPeerURLs() []string {
	members := m.state.View().Members
	self, _ := members.Get(m.state.Data.Identity.MemberID)
	advertised := urlStrings(m.config.InitialAdvertisePeerURLs)
	var urls []string
	if !slices.Equal(advertised, urlStrings(Default().InitialAdvertisePeerURLs)) && !m.advertisesWrongDefault(members) {
		urls = slices.Clone(advertised)
	}
	for _, u := range self.PeerURLs {
		if !slices.Contains(urls, u) {
			urls = append(urls, u)
		}
	}
	urls = slices.DeleteFunc(urls, func(u string) bool { return strings.HasPrefix(u, "unix") })
	if peer.CheckURLs(urls) != nil {
		return advertised
	}
	return urls
}

// newPeers returns peers without connections. routineFollow dials the other members from the local address.
func newPeers(m *Member, local netip.Addr) (*peers, error) {
	identity := m.state.Data.Identity
	p := &peers{m: m, changed: make(chan struct{}, 1), known: map[uint64][]string{}, chronicle: newChronicle(m.logger, identity.ClusterID, identity.MemberID)}
	dial, err := m.config.peerClientTLS(m.logger.Named("peer-dial-tls"))
	if err != nil {
		return nil, err
	}
	p.transport, err = peer.New(peer.Config{
		ID:              identity.MemberID,
		ClusterID:       identity.ClusterID,
		PeerURLs:        m.ownPeerURLs(),
		Version:         version.Server,
		TLS:             dial,
		DialTimeout:     time.Second + m.config.ElectionTimeout,
		LocalAddr:       local,
		MaxMessage:      raft.LargestMessage,
		Logger:          m.logger.Named("peer"),
		CheckProposal:   pbwire.CheckReplicated,
		Deliver:         p.deliver,
		Unreachable:     func(id uint64) { m.replica.ReportUnreachable(id) },
		SnapshotSent:    p.snapshotSent,
		Removed:         func(id uint64) bool { return m.state.View().Members.IsRemoved(id) },
		Gone:            p.gone,
		OpenSnapshot:    p.openSnapshot,
		ReceiveSnapshot: p.receiveSnapshot,
		DropSnapshot:    func(msg *raftpb.Message) { m.state.Drop(msg.GetSnapshot().GetMetadata()) },
	})
	if err != nil {
		return nil, err
	}
	p.client = peer.NewClient(peer.ClientConfig{TLS: dial, DialTimeout: m.config.peerDialTimeout(), ClusterID: identity.ClusterID, LocalAddr: local})
	return p, nil
}

// dialFrom is like Config.dialFrom, for a member with an open state. It ignores a default that the membership does not have.
func (m *Member) dialFrom(members *member.View) netip.Addr {
	if m.advertisesWrongDefault(members) {
		return netip.Addr{}
	}
	return m.config.dialFrom()
}

// dialFrom returns the address from which a member with --feature-gates SetMemberLocalAddr=true
// dials the others: the first IP address in --initial-advertise-peer-urls. A loopback address is used only if all
// URLs have loopback addresses, since no other host can be dialed from it. If the result is the zero Addr, the
// system chooses the address.
func (c *Config) dialFrom() netip.Addr {
	var loopback netip.Addr
	if !c.SetMemberLocalAddr {
		return loopback
	}
	others := false
	for _, u := range c.InitialAdvertisePeerURLs {
		switch a, err := netip.ParseAddr(u.Hostname()); {
		case err != nil || a.IsUnspecified():
			others = true
		case !a.IsLoopback():
			return a
		case !loopback.IsValid():
			loopback = a
		}
	}
	if others {
		return netip.Addr{}
	}
	return loopback
}

// openSnapshot opens the copy of the state that a message names.
func (p *peers) openSnapshot(m *raftpb.Message, format peer.SnapshotFormat) (members []byte, state io.ReadCloser, err error) {
	at := m.GetSnapshot().GetMetadata()
	p.m.logger.Info("sending snapshot", hexID("peer-id", m.GetTo()), zap.Uint64("index", at.GetIndex()), zap.Bool("to-upstream", format == peer.SnapshotUpstream))
	switch format {
	case peer.SnapshotUpstream:
		return p.openDatabase(m.GetTo(), at)
	case peer.SnapshotFormat2:
		state, err = p.m.state.OpenFormat2(at)
		return nil, state, err
	}
	state, err = p.m.state.Open(at)
	return nil, state, err
}

// openDatabase opens a copy of the state for a member of upstream, in the version of that member. A member accepts a
// database of a later version, but then cannot start again.
func (p *peers) openDatabase(to uint64, at *raftpb.SnapshotMetadata) (members []byte, state io.ReadCloser, err error) {
	receiver, _ := p.m.state.View().Members.Get(to)
	target, ok := p.versionOf(p.m.state.Data.CopyContext(), receiver)
	if !ok {
		return nil, nil, errors.New("the member does not report its version")
	}
	if own, _ := version.Parse(version.Storage); own.Less(target) {
		target = own
	}
	return p.m.state.OpenDatabase(at, target.String())
}

// snapshotSent reports the outcome of a snapshot to the replica.
func (p *peers) snapshotSent(id uint64, ok bool) {
	if ok { // the transport logs a transfer that has failed
		p.m.logger.Info("sent snapshot", hexID("peer-id", id))
	}
	p.m.replica.ReportSnapshot(id, ok)
}

// receiveSnapshot stores the state that comes with a message.
func (p *peers) receiveSnapshot(m *raftpb.Message, body io.Reader, upstream bool) error {
	s := m.GetSnapshot().GetMetadata()
	p.m.logger.Info("receiving snapshot", hexID("peer-id", m.GetFrom()), zap.Uint64("index", s.GetIndex()), zap.Bool("from-upstream", upstream))
	receive := p.m.state.Receive
	if upstream {
		receive = p.m.state.ReceiveDatabase
	}
	err := p.m.counts.AroundSave(func() error { return receive(s, body) })
	if err != nil {
		p.m.logger.Warn("failed to receive snapshot", hexID("peer-id", m.GetFrom()), zap.Error(err))
	}
	return err
}

// close closes the connections to other members.
func (p *peers) close() {
	p.transport.Close()
	p.client.Close()
}

// deliver passes a message of another member to the replica. A member that --force-new-cluster has removed may still lead the
// old cluster, and is connected until that removal is applied. Its messages would stop this member.
func (p *peers) deliver(m *raftpb.Message) error {
	if slices.Contains(p.m.forcedOut, m.GetFrom()) {
		return nil
	}
	return p.m.replica.Deliver(m)
}

// gone is called when another member answers that this one was removed. This member may have
// been cut off before it could apply its removal. The replica ends, and fails the calls that
// wait for it.
func (p *peers) gone(by uint64) {
	p.saidGone.Do(func() {
		p.m.logger.Warn(removedText, hexID("member-id", p.m.state.Data.Identity.MemberID), hexID("peer-id", by))
	})
	p.m.replica.ReportRemoved(by)
}

// promote asks a member at one of its URLs to promote a learner.
func (p *peers) promote(ctx context.Context, urls []string, id uint64, authorization string) error {
	return p.ask(ctx, urls, func(ctx context.Context, url string) error {
		_, err := p.client.Promote(ctx, url, id, authorization)
		return err
	})
}

// renew asks a member at one of its URLs to renew a lease.
func (p *peers) renew(ctx context.Context, urls []string, id int64) (ttl int64, err error) {
	err = p.ask(ctx, urls, func(ctx context.Context, url string) error {
		ttl, err = p.client.RenewLease(ctx, url, id)
		return err
	})
	return ttl, err
}

// renewBatch asks a member at one of its URLs to renew several leases.
func (p *peers) renewBatch(ctx context.Context, urls []string, ids []int64) (ttls []int64, err error) {
	err = p.ask(ctx, urls, func(ctx context.Context, url string) error {
		ttls, err = p.client.RenewLeases(ctx, url, ids)
		return err
	})
	return ttls, err
}

// timeToLive asks a member at one of its URLs for the remaining time of a lease.
func (p *peers) timeToLive(ctx context.Context, urls []string, id int64, keys bool) (res *etcdserverpb.LeaseTimeToLiveResponse, err error) {
	err = p.ask(ctx, urls, func(ctx context.Context, url string) error {
		res, err = p.client.LeaseTimeToLive(ctx, url, id, keys)
		return err
	})
	return res, err
}

// versionOf asks a member for its version.
func (p *peers) versionOf(ctx context.Context, one member.Member) (v version.Number, ok bool) {
	err := p.ask(ctx, one.PeerURLs, func(ctx context.Context, url string) error {
		told, err := p.client.ServerVersion(ctx, url)
		if err == nil {
			release, _, _ := strings.Cut(told.Server, "-") // as in 3.7.0-rc.1
			v, ok = version.Parse(release)
		}
		return err
	})
	return v, ok && err == nil
}

// askTimeout bounds a request to another member, over all its URLs.
const askTimeout = 5 * time.Second

// ask tries the URLs of a member until it answers. An *errs.Error counts as an answer.
func (p *peers) ask(ctx context.Context, urls []string, question func(context.Context, string) error) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	err := errors.New("the member has no peer URL")
	for _, url := range p.transport.InUseFirst(urls) {
		err = question(ctx, url)
		if own := (*errs.Error)(nil); err == nil || errors.As(err, &own) {
			return err
		}
	}
	return err
}

// reconfigured is called by the replica after each change of the configuration.
func (p *peers) reconfigured() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// routineFollow keeps the connections in line with the membership, and logs changes of the membership and of the
// leader.
func (p *peers) routineFollow() {
	look := time.NewTicker(leaderLook)
	defer look.Stop()
	p.follow()
	for {
		select {
		case <-p.changed:
			p.follow()
		case <-look.C:
			s := p.m.replica.Status()
			p.chronicle.lead(s.Leader, s.Term)
		case <-p.m.stopTicks:
			return
		}
	}
}

// follow connects with the members of the published membership, and with no others.
func (p *peers) follow() {
	members := p.m.state.View().Members
	p.chronicle.note(members)
	p.transport.Advertise(p.m.ownPeerURLs())
	// All followers together leave half of the leader's peer connections to raft, if the leader has the same share.
	p.client.LimitLeaseConnections(max(p.m.listeners.shares.Peers/2/max(len(members.Members)-1, 1), 1))
	for id := range p.known {
		if _, ok := members.Get(id); !ok {
			delete(p.known, id)
			p.transport.Remove(id)
		}
	}
	for _, one := range members.Members {
		known, ok := p.known[one.ID]
		var err error
		switch {
		case one.ID == p.m.state.Data.Identity.MemberID || slices.Equal(known, one.PeerURLs):
			continue
		case ok:
			err = p.transport.Update(one.ID, one.PeerURLs)
		default:
			err = p.transport.Add(one.ID, one.PeerURLs)
		}
		if err != nil {
			p.m.logger.Error("ignoring invalid peer URLs of a member", hexID("peer-id", one.ID), zap.Error(err))
		}
		p.known[one.ID] = one.PeerURLs
	}
}
