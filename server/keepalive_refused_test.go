package server

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/wrapperspb"

	pb "etcd.alt/api/etcdserverpb"
)

// A stream ends at its first refused request. The requests before it get their answers, even if all arrive together.
func TestLeaseKeepAlive_AnswersTheRequestsBeforeARefusedOne(t *testing.T) {
	m := start(t, authConfig(t))
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	anon.addUser("alice", "pw")
	root, alice := anon.enable(), anon.login("alice", "pw")
	grant := func() *pb.LeaseKeepAliveRequest {
		return &pb.LeaseKeepAliveRequest{ID: must[pb.LeaseGrantResponse](root, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 100}).ID}
	}
	own, foreign := grant(), grant()
	must[pb.PutResponse](root, "KV/Put", &pb.PutRequest{Key: []byte("k"), Lease: foreign.ID})
	unknown := &pb.LeaseKeepAliveRequest{ID: 1} // its renewal is deferred, as each one is at a follower
	malformed := wrapperspb.String("no ID")

	for name, c := range map[string]struct {
		by       somebody
		requests []any
		ttls     []int64
		want     string
	}{
		"permitted, denied":    {alice, []any{own, foreign, own}, []int64{100}, permissionDenied},
		"deferred, denied":     {alice, []any{unknown, foreign, own}, []int64{0}, permissionDenied},
		"permitted, malformed": {alice, []any{own, malformed, own}, []int64{100}, "error unmarshalling request"},
		"denied, malformed":    {alice, []any{foreign, malformed}, nil, permissionDenied},
		"invalid token":        {somebody{t, anon.conn, "nonsense.1"}, []any{own, own}, nil, invalidToken},
		"no token":             {anon, []any{own, own}, nil, userEmpty},
	} {
		t.Run(name, func(t *testing.T) {
			c.by.t = t
			for range 20 { // the requests do not always form one batch
				stream := c.by.open(t.Context(), "/etcdserverpb.Lease/LeaseKeepAlive")
				for _, r := range c.requests {
					_ = stream.SendMsg(r) // RecvMsg returns the error of the stream
				}
				var res pb.LeaseKeepAliveResponse
				for _, ttl := range c.ttls {
					require.NoError(t, stream.RecvMsg(&res))
					require.Equal(t, ttl, res.TTL)
				}
				require.ErrorContains(t, stream.RecvMsg(&res), c.want)
			}
		})
	}
}
