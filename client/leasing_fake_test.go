package client

import (
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// The member that a client watches through is cut off from the others. So the client does not see the requests of
// writers, and must give up its keys.
func TestLeasing_AMemberThatIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		given := make(chan struct{}, 1)
		var asked atomic.Bool
		f := startNear(t, func(c *received) error {
			switch c.method {
			case methodLeaseGrant.path:
				return c.stream.SendMsg(&LeaseGrantResponse{Header: header(10), ID: 1, TTL: 1})
			case methodLeaseRevoke.path:
				given <- struct{}{}
				return c.stream.SendMsg(&LeaseRevokeResponse{})
			case methodLeaseKeepAlive.path:
				return c.stream.SendMsg(&LeaseKeepAliveResponse{Header: header(100), ID: 1, TTL: 1})
			}
			res := &etcdserverpb.WatchResponse{Header: header(10), Created: true}
			for {
				var req etcdserverpb.WatchRequest
				if err := c.stream.RecvMsg(&req); err != nil {
					return err
				}
				if req.GetProgressRequest() != nil {
					asked.Store(true)
				}
				if err := c.stream.SendMsg(res); err != nil {
					return err
				}
				res = &etcdserverpb.WatchResponse{Header: header(10), WatchId: -1} // for progress
			}
		})
		c := connectTo(t, Config{Endpoints: []string{f.address}})
		_, release := c.LeasingFor("leases/", 1)
		defer release()
		select {
		case <-given:
			require.True(t, asked.Load(), "the client requests progress")
		case <-time.After(time.Minute):
			t.Fatal("the lease was kept")
		}
	})
}

func TestLeasing_RepeatsAnUnansweredGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Bool
		serve := refusesDeletions(0)
		f := startNear(t, func(c *received) error {
			if c.method == methodLeaseGrant.path && !asked.Swap(true) {
				<-c.stream.Context().Done()
				return nil
			}
			return serve(c)
		})
		c, release := connectTo(t, Config{Endpoints: []string{f.address}}).LeasingFor("leases/", 60)
		defer release()
		time.Sleep(grantTimeout + 2*lastPause)
		c.leases.mu.Lock()
		defer c.leases.mu.Unlock()
		require.EqualValues(t, 1, c.leases.mu.lease)
	})
}

func TestLeasing_LogsALastingErrorOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(*received) error { return errs.UserEmpty })
		core, logs := observer.New(zap.WarnLevel)
		_, release := connectTo(t, Config{Endpoints: []string{f.address}, Logger: zap.New(core)}).LeasingFor("leases/", 60)
		defer release()
		time.Sleep(10 * lastPause)
		require.Equal(t, 1, logs.FilterMessageSnippet("no lease for cached keys").Len())
	})
}

// Each attempt grants and revokes a lease.
func TestLeasing_PausesWithoutPermissionForItsPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error {
			if c.method != methodWatch.path {
				return grantsKeys(c)
			}
			c.request(&etcdserverpb.WatchRequest{})
			reason := status.Error(errs.Status(errs.PermissionDenied)).Error()
			must(c.stream.SendMsg(&etcdserverpb.WatchResponse{Header: header(10), WatchId: -1, Created: true, Canceled: true, CancelReason: reason}))
			<-c.ctx.Done()
			return c.ctx.Err()
		})
		_, release := connectTo(t, Config{Endpoints: []string{f.address}}).LeasingFor("leases/", 60)
		defer release()
		synctest.Sleep(deniedPause * 5 / 2)
		require.Equal(t, 3, f.count(methodLeaseGrant))
	})
}

// The second attempt has one condition, which includes leasing keys that the user may not read.
func TestLeasing_ReportsTheLimitThatATransactionExceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, func(c *received) error {
			switch {
			case c.method != methodTxn.path:
				return grantsKeys(c)
			case c.nth == 1:
				return status.Error(errs.Status(errs.RequestTooLarge))
			}
			return status.Error(errs.Status(errs.PermissionDenied))
		})
		c, release := connectTo(t, Config{Endpoints: []string{f.address}}).LeasingFor("leases/", 60)
		defer release()
		_, err := c.Txn().Then(OpPut("a", "v"), OpPut("c", "v")).Commit(t.Context())
		require.ErrorIs(t, err, errs.RequestTooLarge)
		require.Equal(t, 2, f.count(methodTxn))
	})
}

// A writer blocks until the owner deletes the leasing key, so the owner must retry a deletion that the member refuses.
func TestLeasing_RetriesARefusedDeletion(t *testing.T) {
	for name, c := range map[string]struct{ refusals, least, most int }{
		"until it succeeds": {3, 4, 4},
		"until release":     {1000, 5, 15},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startNear(t, refusesDeletions(c.refusals))
				_, release := connectTo(t, Config{Endpoints: []string{f.address}}).LeasingFor("leases/", 60)
				time.Sleep(5 * time.Second)
				release()
				time.Sleep(time.Minute)
				require.GreaterOrEqual(t, f.count(methodGuardedTxn), c.least)
				require.LessOrEqual(t, f.count(methodGuardedTxn), c.most)
			})
		})
	}
}

func TestLeasing_FreesExpiredValuesAndUnusedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startNear(t, refusesDeletions(0))
		c, release := connectTo(t, Config{Endpoints: []string{f.address}}).LeasingFor("leases/", 60)
		defer release()
		time.Sleep(10 * time.Second) // the first tick comes after 12
		before, l := f.count(methodGuardedTxn), c.leases
		l.mu.Lock()
		for i := range crowded {
			l.mu.held[strconv.Itoa(i)] = &leased{created: 5, kv: &KeyValue{}, read: time.Now().Add(-leasedFor)}
		}
		l.mu.held["fresh"] = &leased{created: 5, kv: &KeyValue{}, read: time.Now()}
		l.mu.held["unused"], l.mu.held["written"], l.mu.held["new"] = &leased{created: 5}, &leased{created: 5, writing: 1}, &leased{}
		l.mu.Unlock()
		time.Sleep(3 * time.Second)
		l.mu.Lock()
		defer l.mu.Unlock()
		require.Nil(t, l.mu.held["0"].kv)
		require.NotNil(t, l.mu.held["fresh"].kv)
		require.Nil(t, l.mu.held["unused"])
		require.Equal(t, crowded+3, len(l.mu.held))
		require.Equal(t, before+1, f.count(methodGuardedTxn))
	})
}

// refusesDeletions returns a handler that sends a writer's revoke request, and refuses the first n transactions.
func refusesDeletions(n int) func(*received) error {
	return func(c *received) error {
		switch c.method {
		case methodLeaseGrant.path:
			return c.stream.SendMsg(&LeaseGrantResponse{Header: header(10), ID: 1, TTL: 60})
		case methodLeaseRevoke.path:
			return c.stream.SendMsg(&LeaseRevokeResponse{})
		case methodLeaseKeepAlive.path:
			return c.stream.SendMsg(&LeaseKeepAliveResponse{Header: header(10), ID: 1, TTL: 60})
		case methodGuardedTxn.path:
			if c.nth <= n {
				return status.Error(errs.Status(errs.TooManyRequests))
			}
			return c.stream.SendMsg(&TxnResponse{Header: header(13), Succeeded: true})
		}
		c.request(&etcdserverpb.WatchRequest{})
		kv := &KeyValue{Key: []byte("leases/k"), Value: []byte(revokeValue), Lease: 1, CreateRevision: 11, ModRevision: 12}
		must(c.stream.SendMsg(&etcdserverpb.WatchResponse{Header: header(10), Created: true}))
		must(c.stream.SendMsg(&etcdserverpb.WatchResponse{Header: header(12), Events: []*Event{{Kv: kv}}}))
		<-c.ctx.Done()
		return c.ctx.Err()
	}
}

// The first read of a key is sent as a transaction. It leaves a member that hangs, like any other read.
func TestLeasing_AReadLeavesAMemberThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		a := startNear(t, func(c *received) error {
			if hangs.Load() {
				<-c.ctx.Done()
				return c.ctx.Err()
			}
			return grantsKeys(c)
		})
		b := startNear(t, grantsKeys)
		c, release := connectTo(t, Config{Endpoints: []string{a.address, b.address}}).LeasingFor("leases/", 60)
		defer release()
		time.Sleep(time.Second) // the lease is granted
		hangs.Store(true)
		for i := 0; a.count(methodTxn) == 0; i++ {
			_, err := c.Get(within(t, 10*time.Second), strconv.Itoa(i))
			require.NoError(t, err)
		}
	})
}

// grantsKeys is a handler that lets a client of Leasing cache any key, at revision 20. Ranges have revision 15.
func grantsKeys(c *received) error {
	switch c.method {
	case methodTxn.path:
		read := &etcdserverpb.ResponseOp_ResponseRange{ResponseRange: &GetResponse{Kvs: []*KeyValue{{Key: []byte("k")}}}}
		return c.stream.SendMsg(&TxnResponse{Header: header(20), Succeeded: true, Responses: []*etcdserverpb.ResponseOp{{Response: read}}})
	case methodWatch.path:
		<-c.ctx.Done()
		return c.ctx.Err()
	case methodHealth, methodRange.path:
		return well(15)(c)
	}
	return refusesDeletions(0)(c)
}
