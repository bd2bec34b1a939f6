package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
)

// readsAt returns the kinds of serializable reads at a revision.
func readsAt(s somebody, revision int64) map[string]func() error {
	r := &pb.RangeRequest{Key: []byte("k"), Revision: revision, Serializable: true}
	return map[string]func() error{
		"range": func() error {
			_, err := ask[pb.RangeResponse](s, "KV/Range", r)
			return err
		},
		"txn": func() error {
			_, err := ask[pb.TxnResponse](s, "KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: r}}}})
			return err
		},
		"stream": func() error {
			stream, err := s.stream("/etcdserverpb.KV/RangeStream", r)
			if err != nil {
				return err
			}
			return stream.RecvMsg(&pb.RangeStreamResponse{})
		},
	}
}

// The STM of the official client reads at one revision, from all members in turn.
func TestSerializableRead_WaitsForARevisionOfAnotherMember(t *testing.T) {
	t.Parallel()
	members, leader, follower, c := lagging(t)
	c.to.Store(members[follower].state.Data.Identity.MemberID)
	require.NoError(t, somebody{t, dial(t, members[leader]), ""}.put("k", "v"))

	reader := somebody{t, dial(t, members[follower]), ""}
	answers, early := c.call(t, members[follower], readsAt(reader, 2))
	require.Empty(t, early)
	for kind, err := range answers {
		require.NoError(t, err, kind)
	}
	for kind, read := range readsAt(reader, 3) {
		require.ErrorContains(t, read(), errs.FutureRev.Error(), kind)
	}
}

func TestSerializableRead_RefusesAFutureRevisionWithoutAQuorum(t *testing.T) {
	t.Parallel()
	members := startAll(t, clusterOf(t, 2))
	leader := leaderOf(t, members)
	reader := somebody{t, dial(t, members[leader]), ""}
	require.NoError(t, reader.put("k", "v"))
	require.NoError(t, members[1-leader].Close())

	reads := readsAt(reader, 3)
	failed := make(chan error, len(reads))
	for _, read := range reads {
		go func() { failed <- read() }()
	}
	for range reads {
		require.ErrorContains(t, <-failed, errs.FutureRev.Error())
	}
}
