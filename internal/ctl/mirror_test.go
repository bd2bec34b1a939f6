package ctl

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/test/member"
)

func TestMirror_ReportsAnInterruptedFirstCopy(t *testing.T) {
	source, err := client.New(t.Context(), client.Config{Endpoints: []string{member.FreeAddress(t)}})
	require.NoError(t, err)
	defer source.Close()
	signalled, cancel := context.WithCancel(t.Context())
	cancel()
	var stderr strings.Builder
	run := &tool{stderr: &stderr}
	require.ErrorIs(t, run.runMirror(signalled, &mirror{from: source, bar: &progress{}}, 0), context.Canceled)
	require.Equal(t, "The first copy is incomplete: it has ended after 0 keys\n", stderr.String())
}

func TestMirror_AdvancesWhileItsPrefixIsQuiet(t *testing.T) {
	quiet := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		var request etcdserverpb.WatchRequest
		if err := stream.RecvMsg(&request); err != nil {
			return err
		}
		create := request.GetCreateRequest()
		answers := []*etcdserverpb.WatchResponse{{Created: true}}
		if create.GetProgressNotify() {
			answers = append(answers, &etcdserverpb.WatchResponse{})
		}
		for _, answer := range append(answers, &etcdserverpb.WatchResponse{Canceled: true, CancelReason: "the end"}) {
			answer.Header, answer.WatchId = header(900), create.GetWatchId()
			if err := stream.SendMsg(answer); err != nil {
				return err
			}
		}
		return nil
	}))
	address := listen(t)
	go quiet.Serve(address)
	defer quiet.Stop()
	source, err := client.New(t.Context(), client.Config{Endpoints: []string{address.Addr().String()}})
	require.NoError(t, err)
	defer source.Close()
	var stderr strings.Builder
	require.ErrorContains(t, (&tool{stderr: &stderr}).runMirror(t.Context(), &mirror{from: source, checkEvery: time.Hour}, 5), "the end")
	require.Equal(t, "To continue the mirror, add --rev 901\n", stderr.String())
}

func TestMirror_EndsIfTheRevisionOfItsSourceDecreases(t *testing.T) {
	var reads atomic.Int64
	restored := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); !strings.HasSuffix(method, "/Range") {
			<-stream.Context().Done()
			return nil
		}
		return stream.SendMsg(&etcdserverpb.RangeResponse{Header: header([]int64{9, 9, 12, 11}[min(reads.Add(1)-1, 3)])})
	}))
	address := listen(t)
	go restored.Serve(address)
	defer restored.Stop()
	source, err := client.New(t.Context(), client.Config{Endpoints: []string{address.Addr().String()}})
	require.NoError(t, err)
	defer source.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var stderr strings.Builder
	require.ErrorIs(t, (&tool{stderr: &stderr, stdout: &stderr}).runMirror(ctx, &mirror{from: source, checkEvery: time.Millisecond}, 5), errRestored)
	require.EqualValues(t, 4, reads.Load())
	require.Empty(t, stderr.String(), "the mirror cannot be continued")
}
