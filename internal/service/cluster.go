package service

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/member"
	"etcd.alt/internal/rpc"
)

// memberList serves Cluster.MemberList.
func (s *Service) memberList(c *rpc.Call) {
	var r etcdserverpb.MemberListRequest
	if !decode(c, &r) {
		return
	}
	read := func() { c.Reply(&etcdserverpb.MemberListResponse{Header: s.protoHeader(0), Members: s.members()}) }
	if !r.Linearizable {
		read()
		return
	}
	s.linearizable(c, read, nil)
}

// memberAdd serves Cluster.MemberAdd. It checks the URLs before the rights of the user.
func (s *Service) memberAdd(c *rpc.Call) {
	var r etcdserverpb.MemberAddRequest
	if !decoded(c, r.UnmarshalVT(c.Payload())) {
		return
	}
	urls, err := peerURLs(r.PeerURLs)
	if err != nil {
		fail(c, err)
		return
	}
	// Without a leader the barrier would time out, and hide the reason.
	if !s.HasLeader() && !s.c.Machine.View().Auth.Enabled && !r.IsLearner {
		if err := s.mayAddVoter(); err != nil {
			fail(c, err)
			return
		}
	}
	s.afterBarrier(c, func() { s.addMember(c, urls, r.IsLearner) })
}

func (s *Service) addMember(c *rpc.Call, urls []string, learner bool) {
	if err := s.access.CheckRoot(c); err != nil {
		fail(c, err)
		return
	}
	for _, m := range s.c.Machine.View().Members.Members {
		if slices.ContainsFunc(m.PeerURLs, func(u string) bool { return strings.HasPrefix(u, "unix") }) {
			c.Fail(codes.FailedPrecondition, fmt.Sprintf("etcdserver: member %x has a socket as its peer URL, which no other member can dial: update it first", m.ID))
			return
		}
	}
	added := member.Member{ID: s.c.Machine.View().Members.NewID(urls, time.Now().Unix()), PeerURLs: urls, Learner: learner}
	allowed := s.mayAddVoter
	change, err := member.Add(added)
	if learner {
		allowed = func() error { return s.mayAddLearner(added) }
		change, err = member.AddLearner(added, s.c.Machine.MaxLearners())
	}
	s.proposeChange(c, change, err, allowed, func(v *member.View) bool {
		// If another client adds a member with the same URLs in the same second, both members get the same ID.
		one, ok := v.Get(added.ID)
		return ok && one.Learner == learner
	}, func() {
		c.Reply(&etcdserverpb.MemberAddResponse{Header: s.protoHeader(0), Member: message(added), Members: s.members()})
	})
}

// memberRemove serves Cluster.MemberRemove.
func (s *Service) memberRemove(c *rpc.Call) {
	var r etcdserverpb.MemberRemoveRequest
	if !decoded(c, r.UnmarshalVT(c.Payload())) {
		return
	}
	allowed := func() error { return s.mayRemove(r.ID) }
	if err := allowed(); err != nil {
		fail(c, err)
		return
	}
	if r.ID == s.c.MemberID && s.Leads() {
		s.c.Replica.TransferToBest() // so that the others need not wait for an election
	}
	s.proposeChange(c, member.Remove(r.ID), nil, allowed, func(v *member.View) bool {
		// The others may still need this member after its own removal; see replica.Core.
		return r.ID != s.c.MemberID && v.IsRemoved(r.ID)
	}, func() {
		c.Reply(&etcdserverpb.MemberRemoveResponse{Header: s.protoHeader(0), Members: s.members()})
	})
}

// memberUpdate serves Cluster.MemberUpdate.
func (s *Service) memberUpdate(c *rpc.Call) {
	var r etcdserverpb.MemberUpdateRequest
	if !decoded(c, r.UnmarshalVT(c.Payload())) {
		return
	}
	urls, err := peerURLs(r.PeerURLs)
	if err != nil {
		fail(c, err)
		return
	}
	change, err := member.Update(r.ID, urls)
	s.proposeChange(c, change, err, nil, func(v *member.View) bool {
		one, ok := v.Get(r.ID)
		return ok && slices.Equal(one.PeerURLs, urls)
	}, func() {
		c.Reply(&etcdserverpb.MemberUpdateResponse{Header: s.protoHeader(0), Members: s.members()})
	})
}

// members returns the members in the form of the client API.
func (s *Service) members() []*etcdserverpb.Member {
	var all []*etcdserverpb.Member
	for _, m := range s.c.Machine.View().Members.Members {
		all = append(all, message(m))
	}
	return all
}

// Members returns the members in the form of the peer API.
func (s *Service) Members() []member.Member { return s.c.Machine.View().Members.Members }

func message(m member.Member) *etcdserverpb.Member {
	return &etcdserverpb.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, IsLearner: m.Learner}
}

// proposeChange proposes a membership change and calls reply once it is applied. A non-nil err
// fails the call. allowed, if set, is checked each time the change is offered to raft. If the call
// has ended by then, the change is dropped.
//
// The result of a change can be lost, for example if this member receives the change in a snapshot.
// The call then succeeds if the callback took finds the change in the membership, and did not find
// it there before the proposal.
func (s *Service) proposeChange(c *rpc.Call, change *raftpb.ConfChange, err error, allowed func() error, took func(*member.View) bool, reply func()) {
	wanted := func() error {
		if err := errIfEnded(c); err != nil || allowed == nil {
			return err
		}
		return allowed()
	}
	if err == nil {
		err = s.offerChange(change, wanted, &changed{s, c.Keep(), took, took(s.c.Machine.View().Members), reply})
	}
	if err != nil {
		fail(c, err)
	}
}

func (s *Service) offerChange(change *raftpb.ConfChange, allowed func() error, caller interface{ Done(any, error) }) error {
	id := s.proposer.NewID()
	change.Id = new(id)
	data, err := proto.Marshal(change)
	if err != nil {
		return err
	}
	return s.c.Replica.ProposeChange(id, data, allowed, caller)
}

// changed is a call that waits for its membership change.
type changed struct {
	service *Service
	call    *rpc.Call
	took    func(*member.View) bool
	before  bool // the result of took before the proposal
	reply   func()
}

// Done implements replica.Caller.
func (w *changed) Done(_ any, err error) {
	if isLost(err) && !w.before && w.took(w.service.c.Machine.View().Members) {
		err = nil
	}
	if err != nil {
		fail(w.call, err)
	} else {
		w.reply()
	}
	w.service.c.Answers.add(w.call)
}

// peerURLs checks and sorts the peer URLs of a request.
func peerURLs(given []string) ([]string, error) {
	if len(given) == 0 {
		return nil, errs.MemberBadURLs
	}
	for _, g := range given {
		u, err := url.Parse(g)
		if err != nil {
			return nil, errs.MemberBadURLs
		}
		_, _, err = net.SplitHostPort(u.Host)
		if u.Scheme != "http" && u.Scheme != "https" || err != nil || u.Path != "" {
			return nil, errs.MemberBadURLs
		}
	}
	urls := slices.Clone(given)
	slices.Sort(urls)
	return slices.Compact(urls), nil
}

// protoHeader returns the header of an answer as a message.
func (s *Service) protoHeader(revision int64) *etcdserverpb.ResponseHeader {
	h := s.header(revision)
	return &etcdserverpb.ResponseHeader{ClusterId: h.Cluster, MemberId: h.Member, Revision: h.Revision, RaftTerm: h.Term}
}
