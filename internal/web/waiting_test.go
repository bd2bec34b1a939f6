package web

import (
	"context"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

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
