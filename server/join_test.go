package server

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/internal/member"
	testmember "etcd.alt/test/member"
)

// A member that lags answers first, and does not know the new member yet. The next answer has it.
func TestJoin_BesideAMemberThatLags(t *testing.T) {
	const own = "http://127.0.0.1:1"
	answered := make(chan struct{})
	answers := sync.OnceFunc(func() { close(answered) }) // it may be asked again
	var lags, leads *httptest.Server
	serve := func(members func() string) *httptest.Server {
		s := testmember.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Etcd-Cluster-ID", "c")
			switch r.URL.Path {
			case "/version":
				fmt.Fprint(w, `{"etcdserver":"3.7.1","etcdcluster":"3.7.0"}`)
			case "/members":
				fmt.Fprint(w, members())
			default:
				http.NotFound(w, r)
			}
		}))
		t.Cleanup(s.Close)
		return s
	}
	two := func() string {
		return fmt.Sprintf(`{"id":1,"name":"a","peerURLs":[%q],"clientURLs":["http://127.0.0.1:3"]},{"id":2,"name":"b","peerURLs":[%q],"clientURLs":["http://127.0.0.1:4"]}`, lags.URL, leads.URL)
	}
	lags = serve(func() string { defer answers(); return "[" + two() + "]" })
	leads = serve(func() string {
		<-answered
		return "[" + two() + fmt.Sprintf(`,{"id":3,"name":"","peerURLs":[%q],"clientURLs":[]}]`, own)
	})
	self := member.Member{ID: 30, Name: "c", PeerURLs: []string{own}}
	named := []member.Member{{ID: 10, Name: "a", PeerURLs: []string{lags.URL}}, {ID: 20, Name: "b", PeerURLs: []string{leads.URL}}, self}
	m := &Member{config: testConfig(t), logger: zap.NewNop()}
	begin, err := m.join(t.Context(), named, self)
	require.NoError(t, err)
	require.EqualValues(t, 3, begin.Self)
	require.EqualValues(t, 12, begin.ClusterID)
}

// A member has lost its data, and its first request times out. It must not start under its old ID.
func TestCheckNew_AsksAgainAfterATimeout(t *testing.T) {
	t.Parallel() // the test mostly waits
	checkNewAfterTimeout(t)
}

// A third peer URL answers at once, with a list that shows nothing about this member's cluster.
func TestCheckNew_AsksAgainAfterAnUnrelatedList(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cluster uint64
		list    string
	}{
		"another cluster":          {0xc, `[{"id":9,"peerURLs":["http://127.0.0.1:9"]}]`},
		"a member that is joining": {member.ClusterID([]uint64{1, 2, 3}), `[]`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			third := testmember.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("X-Etcd-Cluster-ID", hex(c.cluster))
				fmt.Fprint(w, c.list)
			}))
			defer third.Close()
			checkNewAfterTimeout(t, member.Member{ID: 3, PeerURLs: []string{third.URL}})
		})
	}
}

// checkNewAfterTimeout requires that member 2 is refused, although its first request to member 1 times out.
func checkNewAfterTimeout(t *testing.T, more ...member.Member) {
	other := testmember.NewHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"id":2,"name":"b","peerURLs":["https://127.0.0.1:1"],"clientURLs":["http://127.0.0.1:3"]}]`)
	}))
	var asked atomic.Bool
	other.TLS = &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if !asked.Swap(true) {
			io.Copy(io.Discard, hello.Conn) // until the member closes the connection
		}
		return nil, nil
	}}
	other.StartTLS()
	defer other.Close()
	m := &Member{config: testConfig(t), logger: zap.NewNop()}
	m.config.PeerAutoTLS = true
	self := member.Member{ID: 2}
	require.ErrorContains(t, m.checkNew(t.Context(), append(more, member.Member{ID: 1, PeerURLs: []string{other.URL}}, self), self), "already been bootstrapped")
}

// The patience ends while one answer is being checked and another one waits. That answer may object to the start.
func TestAskOthers_HearsAllAnswersThatHaveArrived(t *testing.T) {
	for range 20 { // select chooses at random
		answers := make(chan said, 2)
		answers <- said{}
		answers <- said{err: io.EOF}
		require.ErrorIs(t, hearAll(answers, 3, func(s said) (time.Duration, error) { return time.Nanosecond, s.err }), io.EOF)
	}
}
