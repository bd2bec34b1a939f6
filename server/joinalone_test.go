package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/internal/member"
	testmember "etcd.alt/test/member"
)

// The only member of a cluster has added a second one. It has no leader until that one has joined, so it cannot answer
// whether a downgrade is under way.
func TestJoin_BesideAMemberWithoutLeader(t *testing.T) {
	t.Parallel()
	const own = "http://127.0.0.1:1"
	var other *httptest.Server
	other = testmember.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Etcd-Cluster-ID", "c")
		switch r.URL.Path {
		case "/version":
			fmt.Fprint(w, `{"etcdserver":"3.7.1","etcdcluster":"3.7.0"}`)
		case "/members":
			fmt.Fprintf(w, `[{"id":1,"name":"a","peerURLs":[%q],"clientURLs":["http://127.0.0.1:3"]},{"id":2,"name":"","peerURLs":[%q],"clientURLs":[]}]`, other.URL, own)
		case "/downgrade/enabled":
			<-r.Context().Done()
		}
	}))
	t.Cleanup(other.Close)
	self := member.Member{ID: 20, Name: "b", PeerURLs: []string{own}}
	m := &Member{config: testConfig(t), logger: zap.NewNop()}
	took := testmember.Stopwatch(t)
	begin, err := m.join(t.Context(), []member.Member{{ID: 10, Name: "a", PeerURLs: []string{other.URL}}, self}, self)
	require.NoError(t, err)
	require.EqualValues(t, 2, begin.Self)
	require.Less(t, took(), joinTimeout/4)
}
