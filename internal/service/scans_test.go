package service

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/lease"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
)

// withLongLists prepares a member with more than shortScan leases, as many keys on lease 1, and a large value on lease 2.
func withLongLists(t *testing.T, c *Config) {
	t.Helper()
	db := c.Machine.Data.Store()
	keys, err := mvcc.Load(db, 1, 0)
	require.NoError(t, err)
	leases, err := lease.Load(db)
	require.NoError(t, err)
	b := db.NewBatch()
	for i := range int64(shortScan + 1) {
		leases.Grant(b, i+1, 60)
		keys.Put(fmt.Appendf(nil, "k%d", i), nil, 1)
	}
	keys.Put([]byte("large"), make([]byte, wholeReply), 2)
	keys.Save(b)
	require.NoError(t, b.Commit())
	keys, err = mvcc.Load(db, keys.End(), 0)
	require.NoError(t, err)
	loaded, err := machine.Load(db, keys)
	require.NoError(t, err)
	c.Machine.Replace(loaded)
	c.Peers.TimeToLive = func(context.Context, []string, int64, bool) (*pb.LeaseTimeToLiveResponse, error) {
		return &pb.LeaseTimeToLiveResponse{}, nil
	}
}

func TestScans_OnlyLongListsWaitForEachOther(t *testing.T) {
	f := newForgetfulWith(t, func(c *Config) { withLongLists(t, c) })
	first := func(timeout time.Duration, method string, request any) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		s, err := f.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb."+method)
		if err != nil {
			return err
		}
		_ = s.SendMsg(request) // RecvMsg returns the status
		_ = s.CloseSend()
		return s.RecvMsg(&emptypb.Empty{})
	}
	const stream, ttl = "KV/RangeStream", "Lease/LeaseTimeToLive"
	key, end, large := []byte("k"), []byte("l"), []byte("large")
	for _, c := range []struct {
		method      string
		scans       scans
		long, short any
	}{
		{stream, f.service.listScans, &pb.RangeRequest{Key: key, RangeEnd: end}, &pb.RangeRequest{Key: key, RangeEnd: end, Limit: 500}},
		{stream, f.service.listScans, &pb.RangeRequest{Key: large, SortTarget: pb.RangeRequest_VALUE}, &pb.RangeRequest{Key: large}},
		{ttl, f.service.keyScans, &pb.LeaseTimeToLiveRequest{ID: 1, Keys: true}, &pb.LeaseTimeToLiveRequest{ID: 2, Keys: true}},
		{"Lease/LeaseLeases", f.service.listScans, &pb.LeaseLeasesRequest{}, nil},
	} {
		for range cap(c.scans) {
			require.NoError(t, c.scans.enter(t.Context()))
		}
		if c.short != nil {
			require.NoError(t, first(time.Minute, c.method, c.short), "%s %v", c.method, c.short)
		}
		require.Equal(t, codes.DeadlineExceeded, status.Code(first(50*time.Millisecond, c.method, c.long)), "%s %v", c.method, c.long)
		for range cap(c.scans) {
			c.scans.leave()
		}
		require.NoError(t, first(time.Minute, c.method, c.long), "%s %v", c.method, c.long)
		require.Eventually(t, func() bool { return len(c.scans) == 0 }, time.Minute, time.Millisecond)
	}
}

func TestScans_TimeToLiveWaitsNoLongerThanARequest(t *testing.T) {
	f := newForgetfulWith(t, func(c *Config) {
		withLongLists(t, c)
		c.RequestTimeout = 50 * time.Millisecond
	})
	for range cap(f.service.keyScans) {
		require.NoError(t, f.service.keyScans.enter(t.Context()))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := f.service.timeToLive(ctx, access.Credential{}, &pb.LeaseTimeToLiveRequest{ID: 1, Keys: true})
	require.ErrorIs(t, err, errs.Timeout)
}
