package server

import (
	"context"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/peer"
)

func TestAskUntilAnswered_WaitsLongerForDNS(t *testing.T) {
	const step = time.Second
	for name, c := range map[string]struct {
		err      error
		answerAt time.Duration
		takes    time.Duration
	}{
		"a closed port":    {syscall.ECONNREFUSED, time.Hour, step},
		"an unknown name":  {&net.DNSError{IsNotFound: true}, time.Hour, step},
		"a silent host":    {os.ErrDeadlineExceeded, time.Hour, newTimeout},
		"a failing server": {&net.DNSError{IsTemporary: true}, time.Hour, newTimeout},
		"slow DNS":         {&net.DNSError{IsTimeout: true}, 15 * time.Second, 15 * time.Second},
		"silent DNS":       {&net.DNSError{IsTimeout: true}, time.Hour, newTimeout + peer.LookupTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			require.NoError(t, (&Member{logger: zap.NewNop()}).askUntilAnswered(t.Context(), func(context.Context) (r round, _ error) {
				time.Sleep(step)
				r.note(c.err)
				r.answered = time.Since(began) >= c.answerAt
				return r, nil
			}))
			require.WithinRange(t, time.Now(), began.Add(c.takes), began.Add(c.takes+step+askPause), name)
		})
	}
}

// addSecond starts a cluster of one member, and adds a second one. It returns the settings with which that one joins.
func addSecond(t *testing.T) (first *Member, second *Config) {
	configs := clusterOf(t, 1)
	first, second = start(t, configs[0]), joins(t, "second", configs)
	_, err := call[etcdserverpb.MemberAddResponse](t, dial(t, first), "Cluster/MemberAdd", &etcdserverpb.MemberAddRequest{PeerURLs: urlStrings(second.ListenPeerURLs)})
	require.NoError(t, err)
	return first, second
}

// The member would otherwise store the ID of another cluster, and keep it after the flag was corrected.
func TestCheckNew_RefusesAMemberThatWasAdded(t *testing.T) {
	t.Parallel()
	_, c := addSecond(t)
	c.InitialClusterState = stateNew
	require.ErrorContains(t, <-startInBackground(t, c, zap.NewNop()), "start it with --initial-cluster-state=existing")
	c.InitialClusterState = stateExisting
	putKeys(t, start(t, c), "k")
}

// After --force-new-cluster at the first member, the others start empty with their old flags.
func TestCheckNew_RefusesAMemberThatWasRemoved(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 3)
	for _, m := range startAll(t, configs) {
		require.NoError(t, m.Close())
	}
	configs[0].ForceNewCluster = true
	start(t, configs[0])
	for _, c := range configs[1:] {
		c.DataDir = t.TempDir()
		require.ErrorContains(t, <-startInBackground(t, c, zap.NewNop()), "has removed this member: add it anew")
	}
}

// The cluster has grown, and the flags list its present members with the state new.
func TestCheckNew_RefusesAnAddedMemberThatHasLostItsData(t *testing.T) {
	t.Parallel()
	first, c := addSecond(t)
	second := start(t, c)
	putKeys(t, first, "k") // the first member has then applied the client URLs of the second
	require.NoError(t, second.Close())

	c.DataDir, c.InitialClusterState = t.TempDir(), stateNew
	require.ErrorContains(t, <-startInBackground(t, c, zap.NewNop()), "has already been bootstrapped")

	c.InitialClusterToken = "another cluster"
	anew := &Member{config: c, logger: zap.NewNop()}
	members, self, err := anew.firstMembers(t.Context())
	require.NoError(t, err)
	require.NoError(t, anew.checkNew(t.Context(), members, self))
}
