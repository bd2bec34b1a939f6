package web

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/internal/rpc"
)

// countingMethods returns an inline method, a method with a goroutine and a streaming method. Each counts its requests in ran.
func countingMethods(ran *atomic.Int32) []rpc.Method {
	stream := func(_ context.Context, s *rpc.Stream) error {
		if _, err := s.Recv(); err != nil {
			return err
		}
		ran.Add(1)
		return s.Send(&etcdserverpb.PutResponse{})
	}
	return []rpc.Method{
		{Path: "/etcdserverpb.KV/Put", Inline: func(c *rpc.Call) {
			ran.Add(1)
			c.Reply(&etcdserverpb.PutResponse{})
		}},
		{Path: "/v3lockpb.Lock/Lock", Stream: stream},
		{Path: "/etcdserverpb.Maintenance/Snapshot", Stream: stream},
	}
}

var countingPaths = []string{"/v3/kv/put", "/v3/lock/lock", "/v3/maintenance/snapshot"}

func TestTimeout_EndsTheWaitForTheBody(t *testing.T) {
	var ran atomic.Int32
	url := serve(t, countingMethods(&ran))
	for name, client := range clients(t) {
		for _, path := range countingPaths {
			t.Run(name+path, func(t *testing.T) {
				rest, sender := io.Pipe()
				defer sender.Close()
				giveUp := time.AfterFunc(20*time.Second, func() { sender.CloseWithError(io.ErrNoProgress) })
				defer giveUp.Stop()
				r, err := http.NewRequest("POST", url+path, struct {
					io.Reader
					io.Closer
				}{io.MultiReader(strings.NewReader(`{"key":`), rest), rest})
				require.NoError(t, err)
				r.Header.Set("Grpc-Timeout", "50m")
				res, err := client.Do(r)
				require.NoError(t, err)
				defer res.Body.Close()
				text, err := io.ReadAll(res.Body)
				require.NoError(t, err)
				require.Equal(t, http.StatusGatewayTimeout, res.StatusCode)
				require.JSONEq(t, `{"code":4,"message":"context deadline exceeded"}`, string(text))
			})
		}
	}
	require.Zero(t, ran.Load())
}

func TestTimeout_CountsTheWaitForReplyRoom(t *testing.T) {
	const buffer, timeout = 2 << 10, 50 * time.Millisecond
	var ran atomic.Int32
	methods := append(countingMethods(&ran), rpc.Method{Path: "/etcdserverpb.KV/Range", Inline: func(c *rpc.Call) {
		c.Reply(&etcdserverpb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: make([]byte, 16*buffer)}}})
	}})
	nc, err := net.Dial("tcp", serveWith(t, rpc.Options{Methods: methods, Web: Gateway(1 << 10), Limits: rpc.Limits{WriteBuffer: buffer}}))
	require.NoError(t, err)
	defer nc.Close()
	require.NoError(t, nc.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.WriteString(nc, http2.ClientPreface)
	require.NoError(t, err)
	framer := http2.NewFramer(nc, nc)
	framer.ReadMetaHeaders = hpack.NewDecoder(4<<10, nil)
	require.NoError(t, framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0}))
	var block bytes.Buffer
	encoder, next := hpack.NewEncoder(&block), uint32(1)
	post := func(path, timeout string) uint32 {
		block.Reset()
		for _, f := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", path}, {":authority", "x"}, {"grpc-timeout", timeout}} {
			require.NoError(t, encoder.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}))
		}
		require.NoError(t, framer.WriteHeaders(http2.HeadersFrameParam{StreamID: next, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: true}))
		next += 2
		return next - 2
	}
	statuses := map[uint32]string{}
	readUntil := func(done func(http2.Frame) bool) {
		for {
			f, err := framer.ReadFrame()
			require.NoError(t, err)
			if h, ok := f.(*http2.MetaHeadersFrame); ok {
				statuses[h.StreamID] = h.PseudoValue("status")
			}
			if done(f) {
				return
			}
		}
	}

	post("/v3/kv/range", "0S")
	readUntil(func(http2.Frame) bool { return len(statuses) == 1 }) // the closed window keeps the reply in the member
	want := map[uint32]string{1: "200"}
	for _, path := range countingPaths {
		want[post(path, "50m")] = "504"
	}
	want[post("/v3/kv/put", "1H")] = "200"
	require.NoError(t, framer.WritePing(false, [8]byte{}))
	readUntil(func(f http2.Frame) bool { _, ok := f.(*http2.PingFrame); return ok }) // the requests have arrived
	time.Sleep(timeout)
	require.Zero(t, ran.Load(), "the requests wait for room")

	require.NoError(t, framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20}))
	require.NoError(t, framer.WriteWindowUpdate(0, 1<<20))
	readUntil(func(http2.Frame) bool { return len(statuses) == len(want) })
	require.Equal(t, want, statuses)
	require.EqualValues(t, 1, ran.Load())
}
