package web

import (
	"context"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
)

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// The limits of the methods count only the memory that the methods keep.
func TestGateway_KeepsNoRequestOfAWaitingCall(t *testing.T) {
	const waiting, size = 8, 1 << 20
	large := strings.Repeat("A", size)
	for path, body := range map[string]string{
		"/v3/auth/authenticate": `{"name":"` + large + `"}`,
		"/v3/kv/put":            `{"key":"` + large + `"}`,
	} {
		t.Run(path, func(t *testing.T) {
			received := make(chan struct{}, waiting)
			address := serveBehind(t, Gateway(size), []rpc.Method{
				{Path: "/etcdserverpb.KV/Put", Inline: func(c *rpc.Call) {
					c.Keep()
					received <- struct{}{}
				}},
				{Path: "/etcdserverpb.Auth/Authenticate", Stream: func(ctx context.Context, s *rpc.Stream) error {
					_, err := s.Recv()
					received <- struct{}{}
					<-ctx.Done()
					return err
				}},
			})
			var calls sync.WaitGroup
			t.Cleanup(calls.Wait)
			client, before := clients(t)["h1"], liveHeap()
			for range waiting {
				r, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+address+path, strings.NewReader(body))
				require.NoError(t, err)
				calls.Go(func() {
					if res, err := client.Do(r); err == nil {
						res.Body.Close()
					}
				})
				<-received
			}
			require.Less(t, liveHeap()-before, int64(waiting*size/2))
		})
	}
}

func TestGateway_KeepsNoLargeRequestOfAnIdleStream(t *testing.T) {
	const streams, size = 8, 1 << 20
	address := serveBehind(t, Gateway(size), []rpc.Method{{Path: "/etcdserverpb.Watch/Watch", Stream: func(_ context.Context, s *rpc.Stream) error {
		for {
			if _, err := s.Recv(); err != nil {
				return err
			}
			if err := s.Send(&etcdserverpb.WatchResponse{}); err != nil {
				return err
			}
		}
	}}})
	request := []byte(`{"create_request":{"key":"` + strings.Repeat("A", size) + `"}}`)
	before := liveHeap()
	for range streams {
		c, _, err := websocket.Dial(t.Context(), "ws://"+address+"/v3/watch", nil)
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.CloseNow() })
		require.NoError(t, c.Write(t.Context(), websocket.MessageText, request))
		_, _, err = c.Read(t.Context())
		require.NoError(t, err)
	}
	require.Less(t, liveHeap()-before, int64(streams*size/2))
}

// The decoder reads beyond the end of a large request.
func TestRequests_LoseNoInputAfterALargeRequest(t *testing.T) {
	sizes := []int{1 << 20, 4, 100 << 10, 100 << 10, 8, 200 << 10, 4}
	var body strings.Builder
	for _, size := range sizes {
		body.WriteString(`{"name":"` + strings.Repeat("x", size) + `"}`)
	}
	b := newRequests(methodsByRoute()["/v3/auth/authenticate"], io.NopCloser(strings.NewReader(body.String())), 2<<20, newGateway(0).decoding)
	for _, size := range sizes {
		encoded, err := b.next(t.Context())
		require.NoError(t, err)
		var r etcdserverpb.AuthenticateRequest
		require.NoError(t, r.UnmarshalVT(encoded))
		require.Equal(t, size, len(r.Name))
	}
	_, err := b.next(t.Context())
	require.ErrorIs(t, err, io.EOF)
}
