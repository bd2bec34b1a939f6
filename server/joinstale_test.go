package server

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/internal/member"
	testmember "etcd.alt/test/member"
)

// Member a1 was added and never started. It was removed, and b2 was added with the same peer URL.
// A member that is cut off from the others still lists a1.
func TestJoin_ComparesTheIDsInTheLists(t *testing.T) {
	t.Parallel()
	const own = "http://127.0.0.1:1"
	for name, c := range map[string]struct {
		ids     [2]uint64 // of the joining member in each list; 0 if the list lacks it
		refused bool
	}{
		"different IDs":           {[2]uint64{0xa1, 0xb2}, true},
		"the same ID":             {[2]uint64{0xb2, 0xb2}, false},
		"a list lacks the member": {[2]uint64{0, 0xb2}, false},
	} {
		t.Run(name, func(t *testing.T) {
			var listeners [2]net.Listener
			var urls [2]string
			for i := range listeners {
				l, err := net.Listen("tcp", testmember.FreeAddress(t))
				require.NoError(t, err)
				listeners[i], urls[i] = l, "http://"+l.Addr().String()
			}
			for i, id := range c.ids {
				list := fmt.Sprintf(`{"id":1,"name":"a","peerURLs":[%q]},{"id":2,"name":"b","peerURLs":[%q]}`, urls[0], urls[1])
				if id != 0 {
					list += fmt.Sprintf(`,{"id":%d,"peerURLs":[%q]}`, id, own)
				}
				pages := http.NewServeMux()
				pages.Handle("/", answersJoin("["+list+"]"))
				if id == 0 {
					pages.HandleFunc("/version", func(http.ResponseWriter, *http.Request) { t.Error("a member that replays its log would not answer") })
				}
				other := &httptest.Server{Listener: listeners[i], Config: &http.Server{Handler: pages}}
				other.Start()
				t.Cleanup(other.Close)
			}
			self := member.Member{ID: 30, Name: "c", PeerURLs: []string{own}}
			m := &Member{config: testConfig(t), logger: zap.NewNop()}
			begin, err := m.join(t.Context(), []member.Member{{ID: 10, Name: "a", PeerURLs: urls[:1]}, {ID: 20, Name: "b", PeerURLs: urls[1:]}, self}, self)
			if c.refused {
				require.ErrorContains(t, err, urls[0]+" lists it as a1")
				require.ErrorContains(t, err, urls[1]+" lists it as b2")
				return
			}
			require.NoError(t, err)
			require.EqualValues(t, 0xb2, begin.Self)
		})
	}
}

// Member a1 had the peer URL of the joining member. The other member lists a1 as started while it replays its log.
func TestJoin_WaitsForAReplayBeforeItRefuses(t *testing.T) {
	t.Parallel()
	const own = "http://127.0.0.1:1"
	const old = `{"id":161,"peerURLs":["` + own + `"],"clientURLs":["http://127.0.0.1:2"]}`
	for name, c := range map[string]struct{ replayed, refusal string }{
		"replaced":             {`{"id":178,"peerURLs":["` + own + `"]}`, ""},
		"not replaced":         {old, "member a1 has already been bootstrapped"},
		"replaced and started": {strings.Replace(old, "161", "178", 1), "member b2 has already been bootstrapped"},
		"no second list":       {"{", "member a1 has already been bootstrapped"},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", testmember.FreeAddress(t))
			require.NoError(t, err)
			url := "http://" + l.Addr().String()
			var listed atomic.Value
			listed.Store(old)
			other := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/version" {
					listed.Store(c.replayed)
				}
				answersJoin(fmt.Sprintf(`[{"id":1,"name":"a","peerURLs":[%q]},%s]`, url, listed.Load()))(w, r)
			})}}
			other.Start()
			defer other.Close()
			self := member.Member{ID: 30, Name: "c", PeerURLs: []string{own}}
			m := &Member{config: testConfig(t), logger: zap.NewNop()}
			begin, err := m.join(t.Context(), []member.Member{{ID: 10, Name: "a", PeerURLs: []string{url}}, self}, self)
			if c.refusal != "" {
				require.ErrorContains(t, err, c.refusal)
				return
			}
			require.NoError(t, err)
			require.EqualValues(t, 0xb2, begin.Self)
		})
	}
}

// answersJoin answers the requests of a joining member. members is the member list as JSON.
func answersJoin(members string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Etcd-Cluster-ID", "c")
		switch r.URL.Path {
		case "/version":
			fmt.Fprint(w, `{"etcdserver":"3.7.1","etcdcluster":"3.7.0"}`)
		case "/members":
			fmt.Fprint(w, members)
		case "/downgrade/enabled":
			fmt.Fprint(w, "false")
		}
	}
}
