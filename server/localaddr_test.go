package server

import (
	"context"
	"net"
	"net/http"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/test/member"
)

// The connections of a member to the others come from its own advertised address.
func TestSetMemberLocalAddr_DecidesWhereConnectionsComeFrom(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has all of 127.0.0.0/8")
	}
	for gates, want := range map[string]string{"SetMemberLocalAddr=true": "127.0.0.2", "SetMemberLocalAddr=false": "127.0.0.1"} {
		callers := make(chan string, 10)
		other := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			host, _, _ := net.SplitHostPort(r.RemoteAddr)
			select {
			case callers <- host:
			default:
			}
			http.NotFound(w, r)
		}))
		c := testConfig(t)
		_, port, err := net.SplitHostPort(freeAddresses(t, 1)[0])
		require.NoError(t, err)
		own := "http://127.0.0.2:" + port
		c.Name, c.InitialCluster = "a", "a="+own+",b="+other.URL
		c.ListenPeerURLs, c.InitialAdvertisePeerURLs = mustURLs(own), mustURLs(own)
		require.NoError(t, (*featureGates)(c).Set(gates))
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			_, err := Start(ctx, c, zap.NewNop()) // it waits for the other member's vote
			ended <- err
		}()
		for range cap(callers) {
			select {
			case host := <-callers:
				require.Equal(t, want, host, gates)
			case err := <-ended:
				require.NoError(t, err, "the member has ended")
			}
		}
		cancel()
		require.Error(t, <-ended)
		other.Close()
	}
}
