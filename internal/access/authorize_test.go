package access

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/store"
)

func TestGuard_EnforcesTheAccessOfEachMethod(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		user, admin := m.login("alice"), m.login("root")
		m.catchUp()
		empty, invalid, denied := errs.UserEmpty, errs.InvalidAuthToken, errs.PermissionDenied
		for _, c := range []struct {
			path                             string
			anonymous, badToken, user, admin error
		}{
			{open, nil, nil, nil, nil},
			{perMessage, nil, nil, nil, nil},
			{optionalToken, nil, invalid, nil, nil},
			{knownUser, empty, invalid, nil, nil},
			{perKey, empty, invalid, nil, nil},
			{root, empty, invalid, denied, nil},
			{rootLinearizable, empty, invalid, denied, nil},
			{denyAll, denied, invalid, denied, denied},
		} {
			for range 3 { // later rounds use the caches of the connection
				m.call(c.path, c.admin, "token", admin)
				m.call(c.path, c.user, "authorization", "Bearer "+user)
				m.call(c.path, c.badToken, "token", "bad")
				m.call(c.path, c.anonymous)
			}
		}
	})
}

func TestGuard_CatchesUpBeforeItDenies(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		alice := m.login("alice")
		m.call(perKey, nil, "token", alice)
		m.grantRoot("alice")
		m.call(root, nil, "token", alice)
		m.do(func(b *store.Batch) error { m.state.Disable(b); return nil })
		m.call(root, nil)
	})
}

// A member without a quorum must answer the calls that need no barrier.
func TestGuard_AvoidsNeedlessBarriers(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		alice := m.login("alice")
		m.call(open, nil, "token", alice)
		m.catchUp()
		m.call(perKey, nil, "token", alice)
		m.call(perKey, errs.InvalidAuthToken, "token", "bad")
		require.Zero(t, m.barriers.Load())
		m.call(root, errs.PermissionDenied, "token", alice)
		require.EqualValues(t, 1, m.barriers.Load())
	})
}

func TestGuard_CatchesUpBeforeItAllowsAChangeOfUsers(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		admin := m.login("root")
		m.call(rootLinearizable, nil, "token", admin)
		m.changePassword("root")
		m.call(rootLinearizable, errs.InvalidAuthToken, "token", admin)
	})
}

// A token does not get a permission that was revoked before its login.
func TestGuard_CatchesUpWithANewerJWT(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		m.jwts("")
		m.grantRoot("alice")
		m.catchUp()
		m.revokeRoot("alice")
		m.call(root, errs.PermissionDenied, "token", m.login("alice"))
	})
}

func TestGuard_ChecksAStreamWhenItsRequestArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t, true)
		m.grantRoot("alice")
		ctx := metadata.AppendToOutgoingContext(t.Context(), "token", m.login("alice"))
		stream, err := m.conn.NewStream(ctx, &grpc.StreamDesc{}, root)
		require.NoError(t, err)
		synctest.Wait()
		m.revokeRoot("alice")
		m.catchUp()
		require.NoError(t, stream.SendMsg(&pb.RangeRequest{}))
		require.ErrorContains(t, stream.RecvMsg(&pb.RangeResponse{}), errs.PermissionDenied.Error())
	})
}

// Some methods read the token without a barrier, only for the audit log. That must not exempt later calls from the barrier.
func TestGuard_CatchesUpWithANewerJWTAfterAnUncheckedCall(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		m.jwts("")
		for _, unchecked := range []string{open, perMessage} {
			m.grantRoot("alice")
			m.catchUp()
			m.revokeRoot("alice")
			alice := m.login("alice")
			m.call(unchecked, nil, "token", alice)
			m.call(root, errs.PermissionDenied, "token", alice)
		}
	})
}

func TestGuard_RequiresALeaderOnRequest(t *testing.T) {
	eachHandler(t, func(t *testing.T, m *laggingMember) {
		m.call(open, nil, requireLeader, "true")
		laterTerm := &raftpb.Message{Type: new(raftpb.MsgAppResp), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(100))}
		require.NoError(t, m.g.c.Replica.Deliver(laterTerm))
		synctest.Wait()
		m.call(open, errs.NoLeader, requireLeader, "true")
		m.call(open, nil)
	})
}
