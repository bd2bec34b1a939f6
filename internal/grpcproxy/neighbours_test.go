package grpcproxy

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
)

// The request fits the limit, but not with the fields that the proxy adds.
func TestWatch_WithTooLongAKeyEndsNoOtherWatch(t *testing.T) {
	const limit = 1000
	r := newRig(t, func(c *Config) { c.MaxSendBytes = limit })
	other := r.watch("")
	other.create(watchOf("k"))
	refused := r.watch("").create(watchOf(strings.Repeat("k", limit-6)))
	require.Equal(t, errs.RequestTooLarge.Error(), refused.CancelReason)
	require.NoError(t, r.conn.Invoke(r.ctx, putPath, &pb.PutRequest{Key: []byte("k")}, &pb.PutResponse{}))
	require.Equal(t, []string{"k=@2"}, other.events(1))
}

// The shared streams of an identity have the headers of its first client.
func TestMetadata_LacksHeadersThatWouldFailASharedStream(t *testing.T) {
	r := newRig(t)
	md := metadataOf(func(f func(key, value string) bool) {
		for key, value := range map[string]string{"cookie": "café", "x-tab": "a\tb", "x!name": "v", "x-plain_1.a": "a ~"} {
			f(key, value)
		}
		f("token", "")
		f("token", "é")
	})
	require.Equal(t, metadata.MD{nameless: {"application/grpc"}, "x-plain_1.a": {"a ~"}, "token": {""}}, md)
	await(r.ctx, r.p.conn)
	_, err := r.p.invokeOnce(metadata.NewOutgoingContext(r.ctx, md), healthPath, nil)
	require.NoError(t, err)
}

// The second watcher has asked for the last event of a quiet key. The first one moves to its watch, and keeps its progress.
func TestWatch_KeepsItsProgressWhenItIsUnited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.client.ask(watchOf("k"))
		first := s.accept()
		first.event(scriptHead+1, 1)
		first.send(900, &pb.WatchResponse{WatchId: first.WatchId})
		s.client.ask(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: scriptHead + 1})
		second := s.accept()
		second.event(scriptHead+1, 1)
		second.send(900, &pb.WatchResponse{WatchId: second.WatchId, Canceled: true, CompactRevision: 500}) // as after a resume
		require.EqualValues(t, 901, s.pending().StartRevision)
	})
}

// Without that requirement, the stream would stay at a member that is cut off from the others.
func TestWatch_RequiresALeaderOnceThereAreSeveralEndpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.client.ask(watchOf("k"))
		alone := s.accept()
		require.True(t, s.client.next().Created)
		require.Empty(t, metadata.ValueFromIncomingContext(alone.Context(), "hasleader"))
		require.NoError(t, s.p.SetEndpoints([]string{"unix://" + t.TempDir() + "/absent", "unix://" + t.TempDir() + "/absent"}))
		synctest.Wait()
		require.False(t, alone.open())
		time.Sleep(lastPause)
		led := s.accept()
		require.Equal(t, []string{"true"}, metadata.ValueFromIncomingContext(led.Context(), "hasleader"))
		led.event(scriptHead+1, 0)
		require.Equal(t, []string{"k=@101"}, s.client.events(1))
	})
}
