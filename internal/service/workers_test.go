package service

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "etcd.alt/api/etcdserverpb"
)

// withoutWorkers stops the workers, but keeps their queue open. The returned function waits for jobs, and removes them from it.
func (f *forgetful) withoutWorkers() (take func() []job) {
	w := &f.service.workers
	w.stop()
	w.mu.Lock()
	w.mu.closed = false
	w.mu.Unlock()
	return func() (queued []job) {
		require.Eventually(f.t, func() bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			queued, w.mu.jobs = w.mu.jobs, nil
			return len(queued) > 0
		}, 20*time.Second, time.Millisecond)
		return queued
	}
}

// The raft loop ends a barrier. Users and roles may have many megabytes, and the loop sends no heartbeats while it encodes them.
func TestWorkers_AnswerReadsOfUsersAfterABarrier(t *testing.T) {
	f := newForgetful(t)
	take := f.withoutWorkers()
	answered := make(chan error, 1)
	go func() {
		answered <- f.conn.Invoke(t.Context(), "/etcdserverpb.Auth/RoleList", &pb.AuthRoleListRequest{}, &pb.AuthRoleListResponse{})
	}()
	j := take()[0]
	j.run()
	j.call.Flush()
	require.NoError(t, <-answered)
}

// If workers served calls that have ended, clients that time out and retry could keep them busy with nothing else.
func TestWorkers_SkipCallsThatHaveEnded(t *testing.T) {
	key := []byte("k")
	count := &pb.RangeRequest{Key: key, Serializable: true, CountOnly: true}
	large := &pb.PutRequest{Key: key, Value: make([]byte, 2*wholeReply)}
	for name, request := range map[string]any{
		"Range":                &pb.RangeRequest{Key: key, Serializable: true},
		"Txn":                  &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: count}}}},
		"Txn with a large put": &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: large}}}},
		"DeleteRange":          &pb.DeleteRangeRequest{Key: key, PrevKv: true},
	} {
		t.Run(name, func(t *testing.T) {
			method, _, _ := strings.Cut(name, " ")
			var proposed atomic.Int64
			f := newForgetfulWith(t, func(c *Config) { c.Admitted = func() { proposed.Add(1) } })
			require.NoError(t, f.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", large, &pb.PutResponse{}))
			served := func() []RequestCounts {
				return slices.DeleteFunc(f.service.Counts().Requests, func(c RequestCounts) bool { return !c.Well })
			}
			before := served()
			take := f.withoutWorkers()

			var client sync.WaitGroup
			ctx, leave := context.WithCancel(t.Context())
			client.Go(func() { _ = f.conn.Invoke(ctx, "/etcdserverpb.KV/"+method, request, &emptypb.Empty{}) })
			queued := take()
			leave()
			client.Wait()
			require.Eventually(t, queued[0].call.Finished, time.Minute, time.Millisecond)

			queued[0].run()
			require.EqualValues(t, 1, proposed.Load(), "only the put")
			require.Equal(t, before, served())
		})
	}
}
