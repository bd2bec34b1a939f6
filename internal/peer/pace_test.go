package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/member"
)

func TestPace_GrowsToItsBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPace(100 * time.Millisecond)
		require.False(t, p.pausing())
		took := func(longest time.Duration) time.Duration {
			began := time.Now()
			p.failed(longest)
			require.True(t, p.pausing())
			require.True(t, p.wait(t.Context()))
			return time.Since(began)
		}
		for want := 100 * time.Millisecond; want < 5*time.Second; want = want * 3 / 2 {
			require.InDelta(t, want, took(5*time.Second), float64(want)/4+1)
		}
		for range 20 {
			require.InDelta(t, 5*time.Second, took(5*time.Second), float64(5*time.Second)/4+1)
		}
		require.LessOrEqual(t, took(time.Second), 5*time.Second/4, "a shorter bound holds at once")

		p.failed(time.Hour)
		time.AfterFunc(time.Millisecond, p.reset)
		began := time.Now()
		require.True(t, p.wait(t.Context()))
		require.Equal(t, time.Millisecond, time.Since(began), "reset ends a pause")
		require.LessOrEqual(t, took(time.Hour), 125*time.Millisecond+1)

		p.failed(time.Hour)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		require.False(t, p.wait(ctx))
	})
}

// A member that gets refusals, for any reason, dials with growing pauses: for its streams, and
// for the pipeline, to which raft passes ten messages a second.
func TestTransport_TriesLessOftenWhenRefused(t *testing.T) {
	const rate = 10 * time.Millisecond
	for name, answer := range map[string]http.HandlerFunc{
		"another cluster": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(headerCluster, "bad")
			refuse(w, http.StatusPreconditionFailed, "cluster ID mismatch")
		},
		"unknown sender":    func(w http.ResponseWriter, _ *http.Request) { refuse(w, http.StatusNotFound, "error sender not found") },
		"closed connection": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"streams that end": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(headerVersion, "3.7.0")
			if r.Method == http.MethodPost {
				refuse(w, http.StatusInternalServerError, "no")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var tries atomic.Int64
			s := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/raft/probing" {
					tries.Add(1)
				}
				answer(w, r)
			}))
			defer s.Close()
			n := start(t, 1, listen(t))
			n.timing.redialMax, n.timing.refusedMax = rate, time.Second
			if name == "streams that end" {
				n.timing.redialMax = time.Minute // a stream that lasts longer was good; a busy machine ends them late
			}
			require.NoError(t, n.Add(2, []string{s.URL}))
			defer n.Remove(2)
			soon(t, func() bool { return tries.Load() > 0 })
			for began := time.Now(); time.Since(began) < time.Second; time.Sleep(rate) {
				n.Send([]*raftpb.Message{beat(1, 2, 1)})
			}
			// Each of the three ways has pauses of 5, 7.5, … ms: about 12 tries in the first second.
			require.Less(t, tries.Load(), int64(60))
		})
	}
}

// A member whose certificate the others refuse dials less and less often. With TLS 1.3 it
// learns of the refusal only after its handshake.
func TestTransport_DialsLessOftenWhenItsCertificateIsRefused(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		t.Run(tls.VersionName(version), func(t *testing.T) {
			t.Parallel()
			var dials atomic.Int64
			s := member.NewHTTPServer(t, http.NotFoundHandler())
			s.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(), MaxVersion: version}
			s.Config.ErrorLog = log.New(io.Discard, "", 0)
			s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
				if state == http.StateNew {
					dials.Add(1)
				}
			}
			s.StartTLS()
			defer s.Close()
			roots := x509.NewCertPool()
			roots.AddCert(s.Certificate())
			n := start(t, 1, listen(t), func(_ *node, c *Config) {
				c.TLS = func() *tls.Config { return &tls.Config{RootCAs: roots} }
			})
			n.timing.refusedMax, n.timing.probe = 10*time.Second, time.Hour
			require.NoError(t, n.Add(2, []string{s.URL}))
			defer n.Remove(2)
			soon(t, func() bool { return dials.Load() > 0 })
			for began := time.Now(); time.Since(began) < 2*time.Second; time.Sleep(time.Millisecond) {
				n.Send([]*raftpb.Message{beat(1, 2, 1)})
			}
			// Each of the three ways has pauses of 5, 7.5, … ms: about 13 dials in two seconds, and 16 in five.
			require.Less(t, dials.Load(), int64(60))
		})
	}
}
