package server

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/version"
	"etcd.alt/test/member"
)

// A member is added while the leader waits for the versions of the others. It may run the old version.
func TestClusterVersion_WaitsForAMemberThatWasAddedMeanwhile(t *testing.T) {
	t.Parallel()
	c := clusterOf(t, 1)
	c[0].MaxLearners = 2
	m := startAll(t, c)[0]
	conn := dial(t, m)
	add := func(url string) {
		_, err := call[pb.MemberAddResponse](t, conn, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: true})
		assert.NoError(t, err)
	}
	var upgraded atomic.Bool
	addThird := sync.OnceFunc(func() { add("http://" + member.FreeAddress(t)) })
	second := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/version" || !upgraded.Load() {
			http.NotFound(w, r)
			return
		}
		addThird()
		fmt.Fprintf(w, `{"etcdserver":%q}`, version.Server)
	}))
	defer second.Close()
	add(second.URL)
	require.NoError(t, m.service.SetClusterVersion(t.Context(), version.Number{Major: 3, Minor: 6}))

	upgraded.Store(true)
	m.decideVersion(t.Context())
	require.Len(t, m.service.Members(), 3)
	require.Equal(t, "3.6.0", m.service.ClusterVersion())
}
