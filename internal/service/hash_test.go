package service

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

func TestHash_EndsWithItsCallerOrTheMember(t *testing.T) {
	f := follow(t)
	ctx, cancel := context.WithCancel(t.Context())
	_, _, err := f.service.HashKV(ctx, 0)
	require.NoError(t, err)
	cancel()
	_, _, err = f.service.HashKV(ctx, 0)
	require.ErrorIs(t, err, context.Canceled)

	f.service.Drain()
	for _, method := range []string{"Hash", "HashKV"} {
		err := f.conn.Invoke(t.Context(), "/etcdserverpb.Maintenance/"+method, &etcdserverpb.HashRequest{}, &etcdserverpb.HashResponse{})
		require.EqualError(t, err, status.Error(errs.Status(errs.Stopped)).Error(), method)
	}
}

// A hash reads the whole store. Hashes that wait for their turn occupy no worker.
func TestHash_WaitsWithoutAWorker(t *testing.T) {
	f := follow(t)
	for range maxHashes {
		f.service.hashes <- struct{}{}
	}
	var calls []grpc.ClientStream
	for range 4 * runtime.GOMAXPROCS(0) {
		call, err := f.conn.NewStream(t.Context(), &grpc.StreamDesc{}, "/etcdserverpb.Maintenance/HashKV")
		require.NoError(t, err)
		require.NoError(t, call.SendMsg(&etcdserverpb.HashKVRequest{}))
		calls = append(calls, call)
	}
	read := &etcdserverpb.RequestOp_RequestRange{RequestRange: &etcdserverpb.RangeRequest{Key: []byte("k"), Serializable: true}}
	txn := &etcdserverpb.TxnRequest{Success: []*etcdserverpb.RequestOp{{Request: read}}} // a worker answers it
	require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Txn", txn, &etcdserverpb.TxnResponse{}))
	<-f.service.hashes
	for _, call := range calls {
		require.NoError(t, call.RecvMsg(&etcdserverpb.HashKVResponse{}))
	}
}

func TestHash_RefusesTooManyWaitingCalls(t *testing.T) {
	f := follow(t)
	f.service.hashCalls.Store(maxHashCalls)
	err := f.conn.Invoke(t.Context(), "/etcdserverpb.Maintenance/Hash", &etcdserverpb.HashRequest{}, &etcdserverpb.HashResponse{})
	require.EqualError(t, err, status.Error(errs.Status(errs.TooManyRequests)).Error())
	require.EqualValues(t, maxHashCalls, f.service.hashCalls.Load())
}

func TestHash_IsCheckedWhenItHasItsTurn(t *testing.T) {
	f := newForgetful(t)
	for range maxHashes {
		f.service.hashes <- struct{}{}
	}
	failed := make(chan error, 2)
	for _, method := range []string{"Hash", "HashKV"} {
		go func() {
			failed <- f.conn.Invoke(t.Context(), "/etcdserverpb.Maintenance/"+method, &etcdserverpb.HashRequest{}, &etcdserverpb.HashResponse{})
		}()
	}
	require.Eventually(t, func() bool { return f.service.hashCalls.Load() == 2 }, time.Minute, time.Millisecond)
	for _, r := range []*etcdserverpb.InternalRaftRequest{
		{AuthUserAdd: &etcdserverpb.AuthUserAddRequest{Name: "root", Options: &authpb.UserAddOptions{NoPassword: true}}},
		{AuthUserGrantRole: &etcdserverpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}},
		{AuthEnable: &etcdserverpb.AuthEnableRequest{}},
	} {
		r.Header = &etcdserverpb.RequestHeader{ID: 1}
		data, err := r.MarshalVT()
		require.NoError(t, err)
		f.append(&raftpb.Entry{Data: data})
	}
	require.Eventually(t, func() bool { return f.service.c.Machine.View().Auth.Enabled }, time.Minute, time.Millisecond)
	<-f.service.hashes
	for range cap(failed) {
		require.EqualError(t, <-failed, status.Error(errs.Status(errs.UserEmpty)).Error())
	}
}
