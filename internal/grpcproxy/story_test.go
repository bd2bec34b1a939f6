package grpcproxy

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/test/member"
)

// cable forwards connections to an address until they are cut.
type cable struct {
	net.Listener
	to string

	mu   sync.Mutex
	open []net.Conn
	lost []*atomic.Bool // of each connection: what is sent does not arrive
}

func newCable(t *testing.T, to string) *cable {
	t.Helper()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	w := &cable{Listener: l, to: to}
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			w.mu.Lock()
			lost := new(atomic.Bool)
			w.open, w.lost = append(w.open, near, far), append(w.lost, lost)
			w.mu.Unlock()
			for _, pair := range [][2]net.Conn{{near, far}, {far, near}} {
				go func() {
					io.Copy(lossy{pair[0], lost}, pair[1])
					pair[0].Close()
				}()
			}
		}
	}()
	t.Cleanup(func() {
		l.Close()
		w.cut()
	})
	return w
}

// lossy loses what is written to it.
type lossy struct {
	io.Writer
	lost *atomic.Bool
}

func (l lossy) Write(b []byte) (int, error) {
	if l.lost.Load() {
		return len(b), nil
	}
	return l.Writer.Write(b)
}

// hang loses all bytes on the open connections, which stay open. New connections work.
func (w *cable) hang() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, lost := range w.lost {
		lost.Store(true)
	}
}

// cut closes all connections. New ones are made.
func (w *cable) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.open {
		c.Close()
	}
	w.open = nil
}

// told is a watcher of a story, with the events that it has got.
type told struct {
	request *etcdserverpb.WatchCreateRequest
	from    int64 // the first revision that concerns it
	events  []string
	ended   bool
}

// concerns reports whether a change of a key is for the watcher.
func (w *told) concerns(key string, deleted bool) bool {
	r := w.request
	if len(r.Filters) > 0 && (r.Filters[0] == etcdserverpb.WatchCreateRequest_NODELETE) == deleted {
		return false
	}
	return key == string(r.Key) || len(r.RangeEnd) > 0 && key >= string(r.Key) && key < string(r.RangeEnd)
}

// Many watchers come and go while keys change, streams to the member are cut, and some clients read slowly. Each
// watcher must get each of its events once, and in order. STORY_SEED repeats a story.
func TestWatch_Stories(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	if s := os.Getenv("STORY_SEED"); s != "" {
		n, err := strconv.ParseUint(s, 10, 64)
		require.NoError(t, err)
		seed = n
	}
	t.Logf("STORY_SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 0))

	r := newRig(t)
	line := newCable(t, r.member)
	_, address := startProxy(t, line.Addr().String())
	r.conn = r.dial(address)
	const keys, streams, changes = 8, 10, 800
	key := func(i int) string { return fmt.Sprint("k", i) }

	var mu sync.Mutex
	var all [streams]map[int64]*told
	asked := make([]chan *told, streams) // in the order of the answers
	var open []*watchStream
	var readers sync.WaitGroup
	for i := range streams {
		s := r.watch("")
		open, asked[i], all[i] = append(open, s), make(chan *told, 1000), map[int64]*told{}
		readers.Go(func() {
			for {
				res := &etcdserverpb.WatchResponse{}
				if err := s.RecvMsg(res); err != nil {
					return
				}
				mu.Lock()
				w := all[i][res.WatchId]
				switch {
				case res.Created:
					w = <-asked[i]
					all[i][res.WatchId] = w
					if w.from = w.request.StartRevision; w.from == 0 {
						w.from = res.Header.Revision + 1
					}
				case w == nil || w.ended:
					t.Errorf("stream %d: unexpected response %v", i, res)
				case res.Canceled:
					w.ended = true
				default:
					for _, e := range res.Events {
						w.events = append(w.events, fmt.Sprintf("%s@%d", e.Kv.Key, e.Kv.ModRevision))
					}
				}
				mu.Unlock()
				if i%3 == 0 && len(res.Events) > 0 {
					time.Sleep(time.Duration(i) * 100 * time.Microsecond)
				}
			}
		})
	}

	type change struct {
		key      string
		revision int64
		deleted  bool
	}
	var history []change
	c := r.client(r.member)
	value := strings.Repeat("v", 4000)
	last := int64(1)
	for n := range changes {
		k := key(random.IntN(keys))
		if random.IntN(5) == 0 {
			res, err := c.Delete(r.ctx, k)
			require.NoError(t, err)
			if res.Deleted > 0 {
				history = append(history, change{k, res.Header.Revision, true})
				last = res.Header.Revision
			}
		} else {
			res, err := c.Put(r.ctx, k, value)
			require.NoError(t, err)
			history = append(history, change{k, res.Header.Revision, false})
			last = res.Header.Revision
		}
		if n%4 == 0 {
			i := random.IntN(streams)
			w := &told{request: &etcdserverpb.WatchCreateRequest{Key: []byte(key(random.IntN(keys))), Fragment: random.IntN(4) == 0}}
			switch random.IntN(4) {
			case 0:
				w.request.StartRevision = 1 + random.Int64N(last+5)
			case 1:
				w.request.RangeEnd = []byte(key(keys))
			case 2:
				w.request.Filters = []etcdserverpb.WatchCreateRequest_FilterType{etcdserverpb.WatchCreateRequest_FilterType(random.IntN(2))}
			}
			asked[i] <- w
			open[i].ask(w.request)
		}
		if n%9 == 0 {
			cancel := &etcdserverpb.WatchCancelRequest{WatchId: random.Int64N(20)}
			require.NoError(t, open[random.IntN(streams)].SendMsg(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CancelRequest{CancelRequest: cancel}}))
		}
		if n%200 == 199 {
			line.cut()
		}
	}

	// wrong describes a watcher with missing or wrong events, "" if there is none.
	wrong := func() string {
		mu.Lock()
		defer mu.Unlock()
		for i, watchers := range all {
			if len(asked[i]) > 0 {
				return fmt.Sprintf("stream %d: %d watchers are not created", i, len(asked[i]))
			}
			for id, w := range watchers {
				var want []string
				for _, h := range history {
					if h.revision >= w.from && w.concerns(h.key, h.deleted) {
						want = append(want, fmt.Sprintf("%s@%d", h.key, h.revision))
					}
				}
				if w.ended {
					want = want[:min(len(want), len(w.events))]
				}
				if !slices.Equal(want, w.events) {
					return fmt.Sprintf("stream %d, watcher %d from %d, %v:\nwant %v\ngot  %v", i, id, w.from, w.request, want, w.events)
				}
			}
		}
		return ""
	}
	for until := time.Now().Add(2 * time.Minute); wrong() != "" && time.Now().Before(until); {
		time.Sleep(20 * time.Millisecond)
	}
	require.Empty(t, wrong())
	_, err := c.Put(r.ctx, "end", "", client.WithPrevKV())
	require.NoError(t, err)
	for _, s := range open {
		require.NoError(t, s.CloseSend())
	}
	r.conn.Close()
	readers.Wait()
}
