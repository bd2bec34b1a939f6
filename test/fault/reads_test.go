package fault

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"etcd.alt/api/electionpb"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/client"
	"etcd.alt/internal/segment"
	"etcd.alt/test/fault/disk"
)

// coldKey is also a candidate of the election "cold".
const coldKey, coldValue = "cold/1", "value"

// startCold starts a cluster in which no member has the value of coldKey in its cache. It returns the leader.
func startCold(t *testing.T) (*cluster, int) {
	t.Helper()
	s := settingsOfRuns
	s.reads = true
	c := startWithDisks(t, s)
	c.insist("put", func(ctx context.Context) error {
		_, err := c.anywhere.Put(ctx, coldKey, coldValue)
		return err
	})
	c.awaitServing(patience)
	for i := range size {
		c.stop(i)
		c.launch(i)
		c.awaitServing(patience)
	}
	leader, _ := c.awaitLeader()
	return c, leader
}

func isSegment(path string) bool { return strings.HasSuffix(path, segment.Suffix) }

// Each read that hangs keeps a thread, and Go ends a process with 10,000 threads.
func TestHungReads_KeepFewThreadsAndStopNoWrites(t *testing.T) {
	const calls = 400
	c, victim := startCold(t)
	h := c.hosts[victim]
	conn, err := grpc.NewClient(h.Address(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	threads := func() int {
		list, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", h.PID()))
		require.NoError(t, err)
		return len(list)
	}
	key := []byte(coldKey)
	get := &pb.RangeRequest{Key: key}
	c.setDisk(victim, disk.Rule{Reads: true, Hang: true, Only: isSegment})
	for _, call := range []struct {
		method  string
		request any
	}{
		{"/etcdserverpb.KV/Range", get},
		{"/etcdserverpb.KV/Txn", &pb.TxnRequest{Compare: []*pb.Compare{{Key: key, Target: pb.Compare_VALUE}}}},
		{"/etcdserverpb.KV/RangeStream", get},
		{"/etcdserverpb.KV/RangeStream", &pb.RangeRequest{Key: key, SortTarget: pb.RangeRequest_VALUE}},
		{"/etcdserverpb.Maintenance/HashKV", &pb.HashKVRequest{}},
		{"/v3electionpb.Election/Observe", &electionpb.LeaderRequest{Name: []byte("cold")}},
		{"/v3electionpb.Election/Leader", &electionpb.LeaderRequest{Name: []byte("cold")}},
	} {
		before := threads()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		var callers sync.WaitGroup
		for range calls {
			callers.Go(func() {
				err := conn.Invoke(ctx, call.method, call.request, &emptypb.Empty{})
				if code := status.Code(err); code == codes.OK || code == codes.Unimplemented || code == codes.InvalidArgument {
					t.Errorf("%s has not waited for the disk: %v", call.method, err)
				}
			})
		}
		callers.Wait()
		cancel()
		if grown := threads() - before; grown > calls*3/4 {
			t.Errorf("%s %v keeps %d threads", call.method, call.request, grown)
		}
	}
	require.NotZero(t, h.disk.Affected())
	c.insist("use another key", func(ctx context.Context) error {
		if _, err := c.at[victim].Put(ctx, "warm/1", ""); err != nil {
			return err
		}
		if _, err := c.at[victim].Get(ctx, "warm/1"); err != nil {
			return err
		}
		return conn.Invoke(ctx, "/v3electionpb.Election/Leader", &electionpb.LeaderRequest{Name: []byte("warm")}, &emptypb.Empty{})
	})
	c.heal()
	c.requireEverywhere(coldKey, coldValue)
}

// Every member needs the value to apply a comparison. A member without it must not guess the result.
func TestBadReads_OfAComparisonStopOnlyThatMember(t *testing.T) {
	t.Parallel()
	for name, rule := range map[string]disk.Rule{"hang": {Hang: true}, "fail": {Fail: syscall.EIO}} {
		t.Run(name, func(t *testing.T) {
			c, victim := startCold(t)
			h, other := c.hosts[victim], c.at[(victim+1)%size]
			rule.Reads, rule.Only = true, isSegment
			c.setDisk(victim, rule)
			compare := func(ctx context.Context) error {
				_, err := other.Txn().If(client.Compare(client.Value(coldKey), "=", coldValue)).
					Then(client.OpPut("result", "equal")).Else(client.OpPut("result", "different")).Commit(ctx)
				return err
			}
			c.insist("compare", compare)
			if rule.Hang {
				c.awaitStalled(victim)
			} else {
				select {
				case <-h.Exited():
				case <-time.After(patience):
					t.Fatal("the member still runs")
				}
				requireOrderlyFailure(t, h)
				c.kill(victim)
			}
			c.insist("put", func(ctx context.Context) error {
				_, err := other.Put(ctx, "later", "")
				return err
			})
			c.heal()
			c.requireEverywhere("result", "equal")
		})
	}
}

// requireEverywhere checks the value of a key at each member.
func (c *cluster) requireEverywhere(key, value string) {
	c.t.Helper()
	for i := range size {
		c.insist("get", func(ctx context.Context) error {
			res, err := c.at[i].Get(ctx, key)
			if err == nil {
				require.Len(c.t, res.Kvs, 1, name(i))
				require.Equal(c.t, value, string(res.Kvs[0].Value), name(i))
			}
			return err
		})
	}
}
