package proposer

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/state"
)

// The counters of two members with the same low bytes, or of two runs of one member, do not begin close to each other.
func TestFirstRequestID_IsSpreadOut(t *testing.T) {
	ranges := map[uint64]bool{}
	for range 100 {
		id := FirstRequestID(0x8e9e05c52164694d)
		require.EqualValues(t, 0x694d, id>>48)
		require.Zero(t, id&(1<<47), "the counter has room to grow")
		ranges[id>>32] = true
	}
	require.Greater(t, len(ranges), 90)
}

// inCluster runs a test in virtual time, with the Proposer of member 1. Member 2 answers nothing. Member 3 answers
// only barriers, with an index that member 1 never reaches.
func inCluster(t *testing.T, size uint64, test func(*testing.T, *Proposer)) {
	withElectionTimeout(t, size, time.Second, test)
}

// withElectionTimeout is inCluster with the timeouts that a member derives from its election timeout.
func withElectionTimeout(t *testing.T, size uint64, election time.Duration, test func(*testing.T, *Proposer)) {
	synctest.Test(t, func(t *testing.T) {
		var members []member.Member
		for id := uint64(1); id <= size; id++ {
			members = append(members, member.Member{ID: id, PeerURLs: []string{fmt.Sprint("http://127.0.0.1:", id)}})
		}
		st, err := state.Open(state.Options{Data: datadir.Options{FS: vfs.NewMem(), Path: "data", Log: "data/log", Begin: datadir.NewCluster(1, members)}})
		require.NoError(t, err)
		defer st.Close()
		node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 10, HeartbeatTicks: 1, Entries: st.Data.Recovered.Entries, HardState: st.Data.Recovered.HardState})
		require.NoError(t, err)
		var r *replica.Replica
		send := func(messages []*raftpb.Message) {
			for _, m := range messages {
				if m.GetType() == raftpb.MsgReadIndex && m.GetTo() == 3 {
					_ = r.Deliver(&raftpb.Message{ // it fails only after Close
						Type: new(raftpb.MsgReadIndexResp), From: m.To, To: m.From, Term: m.To, Index: new(uint64(1000)), Entries: m.Entries,
					})
				}
			}
		}
		r = replica.New(replica.Config{
			Node: node, Log: st.Data.Log, State: st, Send: send, OnAnswered: func() {}, Now: func() time.Duration { return 0 },
			RequestTicks: 70, RetryTicks: 5, FirstRead: 1, LongPause: election,
		})
		defer r.Close()
		synctest.Wait()
		test(t, New(Config{Replica: r, View: st.View, FirstID: 100, RequestTimeout: 5*time.Second + 2*election}))
	})
}

// follow makes another member the leader. The term is the ID of that member.
func follow(t *testing.T, p *Proposer, leader uint64) {
	require.NoError(t, p.c.Replica.Deliver(&raftpb.Message{
		Type: new(raftpb.MsgHeartbeat), From: &leader, To: new(uint64(1)), Term: &leader, Commit: new(p.c.Replica.Status().Commit),
	}))
	synctest.Wait()
}

func TestPropose_NamesTheUserAndReturnsTheResult(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, p *Proposer) {
		r := &etcdserverpb.InternalRaftRequest{LeaseGrant: &etcdserverpb.LeaseGrantRequest{ID: 1, TTL: 10}}
		for i, want := range []error{nil, errs.LeaseExist} {
			_, err := p.Propose(t.Context(), auth.Subject{User: "alice", Revision: 7}, r)
			require.ErrorIs(t, err, want)
			require.Equal(t, &etcdserverpb.RequestHeader{ID: uint64(101 + i), Username: "alice", AuthRevision: 7}, r.Header)
		}
	})
}

func TestProposeInTerm_IsDroppedInAnotherTerm(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, p *Proposer) {
		r := &etcdserverpb.InternalRaftRequest{Header: &etcdserverpb.RequestHeader{ID: p.NewID()}, LeaseRevoke: &etcdserverpb.LeaseRevokeRequest{ID: 1}}
		done := make(Waiter, 1)
		require.NoError(t, p.ProposeInTerm(p.c.Replica.Status().Term-1, r, done))
		p.c.Replica.Kick()
		require.ErrorIs(t, <-done, errs.ProposalDropped)
	})
}

func TestBarriers_FailIfTheLeaderDoesNotAnswer(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, p *Proposer) {
		follow(t, p, 2)
		ctx, cancel := context.WithTimeout(t.Context(), p.c.RequestTimeout)
		defer cancel()
		require.ErrorIs(t, p.CatchUp(ctx), errs.TimeoutWaitAppliedIndex)
		require.ErrorIs(t, p.Confirm(ctx), errs.TimeoutWaitAppliedIndex)
		require.ErrorIs(t, p.Barrier(ctx), context.DeadlineExceeded)
		require.ErrorIs(t, p.CatchUp(ctx), errs.Timeout)
	})
}

func TestBarriers_WaitForTheAppliedIndex(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, p *Proposer) {
		follow(t, p, 3)
		ctx, cancel := context.WithTimeout(t.Context(), p.c.RequestTimeout)
		defer cancel()
		require.NoError(t, p.Confirm(ctx), "it needs only the answer")
		require.ErrorIs(t, p.CatchUp(ctx), errs.TimeoutWaitAppliedIndex)
		require.ErrorIs(t, p.Barrier(ctx), context.DeadlineExceeded)
	})
}

// A cluster with a long election timeout may have round trips of more than a second.
func TestConfirm_WaitsForAnElectionTimeout(t *testing.T) {
	for election, want := range map[time.Duration]time.Duration{
		100 * time.Millisecond: confirmTimeout,
		10 * time.Second:       10 * time.Second,
	} {
		withElectionTimeout(t, 3, election, func(t *testing.T, p *Proposer) {
			follow(t, p, 2)
			began := time.Now()
			require.ErrorIs(t, p.Confirm(t.Context()), errs.TimeoutWaitAppliedIndex)
			require.Equal(t, want, time.Since(began))
		})
	}
}

func TestCatchUp_WaitsForFourLongRoundTrips(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, p *Proposer) {
		follow(t, p, 2)
		began := time.Now()
		require.ErrorIs(t, p.CatchUp(t.Context()), errs.TimeoutWaitAppliedIndex)
		require.Greater(t, time.Since(began), 4*500*time.Millisecond)
	})
}

func TestCatchUp_LeavesTimeForAnotherMember(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, p *Proposer) {
		follow(t, p, 3)
		for timeout, want := range map[time.Duration]time.Duration{
			1500 * time.Millisecond: confirmTimeout,
			4 * time.Second:         2 * time.Second,
			time.Hour:               p.c.RequestTimeout / 2,
		} {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			err := p.CatchUp(ctx)
			cancel()
			require.ErrorIs(t, err, errs.TimeoutWaitAppliedIndex)
			require.Equal(t, want, time.Since(began))
		}
	})
}

func TestAtLeader_RetriesUntilAFinalAnswer(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, p *Proposer) {
		answers := make(chan error, 2)
		answers <- io.EOF
		answers <- errs.LeaseNotFound
		require.ErrorIs(t, p.AtLeader(t.Context(), func(context.Context) error { return <-answers }, nil), errs.LeaseNotFound)
		require.ErrorIs(t, p.AtLeader(t.Context(), func(context.Context) error { return io.EOF }, nil), errs.Timeout)
	})
}

func TestAtLeader_AbandonsADeposedLeader(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, p *Proposer) {
		follow(t, p, 2)
		var asked []string
		require.NoError(t, p.AtLeader(t.Context(), nil, func(ctx context.Context, urls []string) error {
			if asked = append(asked, urls...); len(asked) == 1 {
				follow(t, p, 3)
				<-ctx.Done()
			}
			return ctx.Err()
		}))
		require.Equal(t, []string{"http://127.0.0.1:2", "http://127.0.0.1:3"}, asked)
	})
}

func TestAtLeader_FailsWithoutALeader(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, p *Proposer) {
		require.ErrorIs(t, p.AtLeader(t.Context(), nil, nil), errs.NoLeader)
		stop := make(chan struct{})
		close(stop)
		p.c.Stop = stop
		require.ErrorIs(t, p.AtLeader(t.Context(), nil, nil), errs.Stopped)
	})
}
