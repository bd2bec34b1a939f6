package server

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/version"
	"etcd.alt/internal/audit"
	"etcd.alt/internal/auth/password"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/proposer"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/service"
)

// assemble builds the parts that run on the open state. When assemble returns without an error, the
// replica is running. began is the start time of the member.
func (m *Member) assemble(began time.Time) error {
	node, err := m.prepare()
	if err != nil {
		return errors.Join(err, m.state.Data.Log.Close()) // there is no replica yet to close the log
	}
	answers := service.NewAnswers()
	m.replica = m.newReplica(node, answers, began)
	m.service = m.newService(answers)
	return nil
}

// prepare does the steps of assemble that may fail.
func (m *Member) prepare() (*raft.Node, error) {
	c, d := m.config, m.state.Data
	var err error
	m.users.Tokens, err = token.New(token.Options{
		Config: c.AuthToken, TTL: c.AuthTokenTTL, ClusterID: d.Identity.ClusterID,
		Now: m.now, Logger: m.logger.Named("token"),
	})
	if err != nil {
		return nil, err
	}
	if c.AuditLog != "" {
		if m.audit, err = audit.Open(c.AuditLog, m.logger.Named("audit")); err != nil {
			return nil, fmt.Errorf("--audit-log: %w", err)
		}
	}
	last := d.Log.Last()
	m.users.Replayed.Index, m.users.Replayed.Term = last.Index, last.Term
	m.passwords = password.New(password.Options{Cost: int(c.BcryptCost), LimitCPU: m.limitCPU})
	m.look()
	members, _, err := m.state.LoggedMembers()
	if err != nil {
		return nil, err
	}
	node, err := m.newNode()
	if err != nil {
		return nil, err
	}
	m.peers, err = newPeers(m, m.dialFrom(members))
	return node, err
}

// newNode moves the recovered entries to a new raft node, so that their memory is freed when the node forgets them.
func (m *Member) newNode() (*raft.Node, error) {
	c, d := m.config, m.state.Data
	entries := d.Recovered.Entries
	d.Recovered.Entries = nil
	return raft.New(raft.Config{
		ID:             d.Identity.MemberID,
		ElectionTicks:  int(c.ElectionTimeout / c.HeartbeatInterval),
		HeartbeatTicks: 1,
		PreVote:        c.PreVote,
		PrevIndex:      d.Recovered.Prev.Index,
		PrevTerm:       d.Recovered.Prev.Term,
		Entries:        entries,
		HardState:      d.Recovered.HardState,
		Applied:        d.Applied.Index,
		ConfState:      d.Applied.ConfState,
		LacksProof:     func(id uint64) bool { return m.peers.transport.IsFirstRelease(id) || m.peers.transport.IsUpstream(id) },
		Logger:         raftLogger{logger: m.logger.Named("raft").Sugar()},
	})
}

func (m *Member) newReplica(node *raft.Node, answers *service.Answers, began time.Time) *replica.Replica {
	c, d := m.config, m.state.Data
	return replica.New(replica.Config{
		Node:           node,
		Log:            d.Log,
		State:          m.counts.Machine(m.state, c.WarningApplyDuration, m.slowApplies()),
		OnAnswered:     answers.Flush,
		FirstRead:      proposer.FirstRequestID(d.Identity.MemberID),
		Now:            func() time.Duration { return time.Since(began) },
		Send:           m.send(),
		Connected:      func(id uint64) bool { return !m.peers.transport.ActiveSince(id).IsZero() },
		OnConfChange:   m.peers.reconfigured,
		OnBecomeLeader: m.leases.OnBecomeLeader,
		OnLeaderAppend: m.leases.OnLeaderAppend,
		Retained:       m.retained,
		StateBytes:     func() int64 { return m.state.View().Keys.InUse },
		ShortOfMemory:  m.shortOfMemory,
		FreeMemory:     m.freeMemory,
		MayBlock:       m.state.MayBlock,
		RunningRead:    m.state.RunningRead,
		Rest:           m.restSweep,
		SlowAppend:     max(c.ElectionTimeout, slowAppend),
		LongPause:      c.ElectionTimeout,
		RequestTicks:   int64((requestTimeout + 2*c.ElectionTimeout) / c.HeartbeatInterval),
		RetryTicks:     int64(max(readRetry/c.HeartbeatInterval, 1)),
		Logger:         m.logger.Named("replica"),
	})
}

// send returns the function that sends messages to other members.
func (m *Member) send() func([]*raftpb.Message) {
	if m.sending != nil {
		return m.sending(m.peers.transport.Send)
	}
	return m.peers.transport.Send
}

func (m *Member) newService(answers *service.Answers) *service.Service {
	c, d := m.config, m.state.Data
	return service.New(service.Config{
		Users:           m.users,
		Passwords:       m.passwords,
		ClientCertAuth:  c.ClientCertAuth,
		Admitted:        m.admitted,
		SlowReads:       m.slowReads(),
		Audit:           m.audit,
		Now:             m.now,
		Machine:         m.state,
		Replica:         m.replica,
		Answers:         answers,
		ClusterID:       d.Identity.ClusterID,
		MemberID:        d.Identity.MemberID,
		FirstID:         proposer.FirstRequestID(d.Identity.MemberID),
		MaxRequestBytes: int(c.MaxRequestBytes),
		Memory:          m.memory,
		LimitCPU:        m.limitCPU,
		MaxTxnOps:       int(c.MaxTxnOps),
		Quota:           c.quota(),
		Space:           m.space,
		Leases:          m.leases,
		RequestTimeout:  requestTimeout + 2*c.ElectionTimeout,
		Heartbeat:       c.HeartbeatInterval,
		Peers: service.Peers{
			ActiveSince: m.peers.transport.ActiveSince, Mixed: m.peers.transport.Mixed, Promote: m.peers.promote,
			Renew: m.peers.renew, RenewBatch: m.peers.renewBatch, BatchConnections: m.peers.client.BatchConnections, TimeToLive: m.peers.timeToLive,
		},
		StrictReconfig: c.StrictReconfigCheck,
		Watch: service.WatchConfig{
			ProgressInterval: c.WatchProgressInterval,
			ElectionTimeout:  c.ElectionTimeout,
			Budget:           m.watchBudget,
			Fragment:         int(c.MaxRequestBytes) + messageSlack,
			KeyRemovals:      m.users.Tokens.KeyRemovals(),
			EndWithKey:       c.AuthToken.EndWatches,
		},
		Version:        version.Server,
		StorageVersion: version.Storage,
		Logger:         m.logger.Named("service"),
	})
}
