package service

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/electionpb"
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
)

// Clients repeat calls that are Unavailable at another member. So they go on waiting if a member stops.
func TestWaitingCalls_AtAMemberThatStops(t *testing.T) {
	f := follow(t)
	calls := map[string]any{
		"/v3lockpb.Lock/Lock":             &lockpb.LockRequest{Name: []byte("l"), Lease: 7},
		"/v3electionpb.Election/Campaign": &electionpb.CampaignRequest{Name: []byte("e"), Lease: 7},
		"/v3electionpb.Election/Observe":  &electionpb.LeaderRequest{Name: []byte("e")},
	}
	failed := make(chan error, len(calls))
	for path, request := range calls {
		stream, err := f.conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, path)
		require.NoError(t, err)
		require.NoError(t, stream.SendMsg(request))
		require.NoError(t, stream.CloseSend())
		go func() { failed <- stream.RecvMsg(&lockpb.LockResponse{}) }()
	}
	<-f.proposed
	f.service.Drain()
	for range calls {
		require.EqualError(t, <-failed, status.Error(errs.Status(errs.Stopped)).Error())
	}
	for path, request := range calls { // calls that begin during the stop
		err := f.conn.Invoke(t.Context(), path, request, &lockpb.LockResponse{})
		require.EqualError(t, err, status.Error(errs.Status(errs.Stopped)).Error(), path)
	}
}

func TestShortCalls_AtAMemberThatHasStopped(t *testing.T) {
	f := follow(t)
	require.NoError(t, f.replica.Close())
	leader := &electionpb.LeaderKey{Name: []byte("e"), Key: []byte("e/7"), Rev: 2, Lease: 7}
	for path, request := range map[string]any{
		"/v3lockpb.Lock/Unlock":           &lockpb.UnlockRequest{Key: []byte("l/7")},
		"/v3electionpb.Election/Proclaim": &electionpb.ProclaimRequest{Leader: leader},
		"/v3electionpb.Election/Leader":   &electionpb.LeaderRequest{Name: leader.Name},
		"/v3electionpb.Election/Resign":   &electionpb.ResignRequest{Leader: leader},
	} {
		err := f.conn.Invoke(t.Context(), path, request, &lockpb.UnlockResponse{})
		require.EqualError(t, err, status.Error(errs.Status(errs.Stopped)).Error(), path)
	}
}

// A member that is cut off from the others sees no new leader of an election. So clients that require a leader of the
// cluster must ask another member.
func TestObserve_AtAMemberThatIsCutOff(t *testing.T) {
	f := newForgetful(t)
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "hasleader", "true"), time.Minute)
	defer cancel()
	stream, err := f.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/v3electionpb.Election/Observe")
	require.NoError(t, err)
	require.NoError(t, stream.SendMsg(&electionpb.LeaderRequest{Name: []byte("e")}))
	require.NoError(t, stream.CloseSend())
	require.Eventually(t, func() bool { return f.service.watches.hub.Stats().Watchers == 1 }, time.Minute, time.Millisecond)
	for f.replica.Status().Leader != 0 {
		f.replica.Tick()
		time.Sleep(50 * time.Microsecond) // ticks that pile up count as one
	}
	require.EqualError(t, stream.RecvMsg(&electionpb.LeaderResponse{}), status.Error(errs.Status(errs.NoLeader)).Error())
}

func TestLeaving_IsRepeatedOnlyWithoutMembersOfUpstream(t *testing.T) {
	for _, mixed := range []bool{false, true} {
		f := follow(t)
		f.mixed.Store(mixed)
		ended := make(chan struct{})
		f.service.waits.Go(func() {
			defer close(ended)
			leavingKV{localKV{s: f.service}}.routineRepeat(&etcdserverpb.TxnRequest{})
		})
		select {
		case <-f.proposed:
			require.False(t, mixed, "the deletion was repeated")
		case <-ended:
			require.True(t, mixed, "the deletion was not repeated")
		}
	}
}

// Close waits for the clean-up that a cancelled Lock has started.
func TestClose_WaitsForCleanUpOfLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Service{}
		answer, waited := make(chan struct{}), make(chan struct{})
		ticket := s.ticket([]byte("name"), 7, nil)
		require.NotNil(t, ticket.Go)
		ticket.Go(func() { <-answer })
		go func() {
			s.waits.Wait()
			close(waited)
		}()
		synctest.Wait()
		select {
		case <-waited:
			t.Fatal("Close did not wait")
		default:
		}
		close(answer)
		<-waited
	})
}

// A call with a token waits for a barrier while authentication is disabled, and is cancelled meanwhile.
func TestLock_GrantsNoLeaseAfterItsEnd(t *testing.T) {
	f := newForgetful(t)
	f.alone.Store(true)
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(t.Context(), "token", "t"))
	defer cancel()
	answer := make(chan error, 1)
	go func() {
		answer <- f.conn.Invoke(ctx, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l")}, &lockpb.LockResponse{})
	}()
	require.Eventually(t, func() bool { return f.ignored.Load() > 0 }, time.Minute, time.Millisecond)
	cancel()
	require.Error(t, <-answer)
	require.Never(t, func() bool { return f.service.c.Machine.View().Leases.Len() > 0 }, 200*time.Millisecond, 10*time.Millisecond)
}

// refusingMemory admits no new data.
type refusingMemory struct{ unlimitedMemory }

func (refusingMemory) Admit(int64) bool { return false }

func TestLock_GrantsNoLeaseWithoutRoom(t *testing.T) {
	f := newForgetfulWith(t, func(c *Config) { c.Memory = refusingMemory{} })
	err := f.conn.Invoke(t.Context(), "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("l")}, &lockpb.LockResponse{})
	require.ErrorContains(t, err, "database space exceeded")
	require.Zero(t, f.service.c.Machine.View().Leases.Len())
}
