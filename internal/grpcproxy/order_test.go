package grpcproxy

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
)

// The revisions of a member that lags, and of its cluster.
const staleRevision, currentRevision = 5, 9

// laggingClient returns a client of a proxy. Its member answers serializable reads at staleRevision, and other
// requests at currentRevision. calls counts the requests at the member.
func laggingClient(t *testing.T, ordered bool) (c *client.Client, calls *atomic.Int64) {
	calls = new(atomic.Int64)
	header := func(serializable bool) *pb.ResponseHeader {
		if serializable {
			return &pb.ResponseHeader{Revision: staleRevision}
		}
		return &pb.ResponseHeader{Revision: currentRevision}
	}
	_, address := startProxy(t, fakeMember(t, func(s grpc.ServerStream) error {
		path, _ := grpc.MethodFromServerStream(s)
		switch path {
		case txnPath:
			calls.Add(1)
			var r pb.TxnRequest
			if err := s.RecvMsg(&r); err != nil {
				return err
			}
			linearizable := slices.ContainsFunc(slices.Concat(r.Success, r.Failure), func(op *pb.RequestOp) bool {
				return !op.GetRequestRange().GetSerializable()
			})
			res := &pb.TxnResponse{Header: header(!linearizable), Succeeded: true}
			for range r.Success {
				res.Responses = append(res.Responses, &pb.ResponseOp{})
			}
			return s.SendMsg(res)
		case rangePath, rangeStreamPath:
			calls.Add(1)
			var r pb.RangeRequest
			if err := s.RecvMsg(&r); err != nil {
				return err
			}
			res := &pb.RangeResponse{Header: header(r.Serializable)}
			if path == rangePath {
				return s.SendMsg(res)
			}
			return s.SendMsg(&pb.RangeStreamResponse{RangeResponse: res})
		case keepAlivePath:
			var r pb.LeaseKeepAliveRequest
			if err := s.RecvMsg(&r); err != nil {
				return err
			}
			if err := s.SendMsg(&pb.LeaseKeepAliveResponse{Header: header(false), ID: r.ID, TTL: 60}); err != nil {
				return err
			}
		}
		return hangs(s)
	}), func(c *Config) { c.Ordered = ordered })
	return (&rig{t: t, ctx: t.Context()}).client(address), calls
}

// streamRevision returns the revision of a RangeStream.
func streamRevision(t *testing.T, c *client.Client, options ...client.OpOption) (revision int64) {
	t.Helper()
	for part, err := range c.GetStream(t.Context(), "k", options...) {
		require.NoError(t, err)
		revision = part.GetHeader().GetRevision()
	}
	return revision
}

func TestTxn_OrderedAnswersAreNeverOlder(t *testing.T) {
	get := []client.Op{client.OpGet("k", client.WithSerializable())}
	for name, ops := range map[string]struct{ success, failure []client.Op }{
		"then": {success: get}, "else": {failure: get}, "only comparisons": {},
		"many elements": {success: slices.Repeat(get, fewElements)},
	} {
		t.Run(name, func(t *testing.T) {
			c, calls := laggingClient(t, true)
			revision := func() int64 {
				res, err := c.Txn().If(client.Compare(client.Version("k"), "=", 0)).Then(ops.success...).Else(ops.failure...).Commit(t.Context())
				require.NoError(t, err)
				require.Len(t, res.Responses, len(ops.success))
				return res.Header.Revision
			}
			require.EqualValues(t, staleRevision, revision())
			require.EqualValues(t, 1, calls.Load(), "an answer in order is not repeated")
			_, err := c.Get(t.Context(), "k")
			require.NoError(t, err)
			require.EqualValues(t, currentRevision, revision())
		})
	}
}

func TestTxn_OrderedRepeatsAtARealMember(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Ordered = true })
	c := r.client(r.proxy)
	r.p.sawRevision(100) // of another member
	put, err := c.Txn().Then(client.OpPut("k", "v")).Commit(r.ctx)
	require.NoError(t, err)
	require.EqualValues(t, 2, put.Header.Revision, "a write is not repeated")
	for _, version := range []int64{0, 1} {
		res, err := c.Txn().If(client.Compare(client.Version("k"), "=", version)).Commit(r.ctx)
		require.NoError(t, err)
		require.Equal(t, version == 1, res.Succeeded)
		require.Empty(t, res.Responses)
		require.EqualValues(t, 2, res.Header.Revision)
	}
	res, err := c.Txn().Then(client.OpGet("k", client.WithSerializable())).Commit(r.ctx)
	require.NoError(t, err)
	require.Equal(t, "v", string(res.Responses[0].GetResponseRange().Kvs[0].Value))
}

func TestRangeStream_OrderedAnswersAreNeverOlder(t *testing.T) {
	for ordered, want := range map[bool]int64{false: staleRevision, true: currentRevision} {
		c, _ := laggingClient(t, ordered)
		_, err := c.Get(t.Context(), "k")
		require.NoError(t, err)
		require.Equal(t, want, streamRevision(t, c, client.WithSerializable()))
	}
}

func TestRange_OrderedAfterAnswersOfStreams(t *testing.T) {
	for name, earlier := range map[string]func(*testing.T, *client.Client){
		"RangeStream": func(t *testing.T, c *client.Client) { streamRevision(t, c) },
		"LeaseKeepAlive": func(t *testing.T, c *client.Client) {
			_, err := c.KeepAliveOnce(t.Context(), 1)
			require.NoError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := laggingClient(t, true)
			earlier(t, c)
			res, err := c.Get(t.Context(), "k", client.WithSerializable())
			require.NoError(t, err)
			require.EqualValues(t, currentRevision, res.Header.Revision)
		})
	}
}

func TestRevisionOfStreamed_IgnoresOtherServices(t *testing.T) {
	answer := raw{1<<3 | 2, 2, 3 << 3, 9} // field 1 looks like a header with the revision 9
	require.EqualValues(t, 9, revisionOfStreamed("/v3electionpb.Election/Observe", answer))
	require.Zero(t, revisionOfStreamed("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", answer))
}
