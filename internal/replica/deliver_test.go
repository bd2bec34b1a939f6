package replica

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/raft"
	"etcd.alt/internal/wal"
)

// idle is a State that has nothing to do.
type idle struct{ broken }

func (idle) Apply([]*raftpb.Entry, func(uint64) bool, func(uint64, any, error)) ([]*raftpb.ConfChange, *raftpb.ConfState, error) {
	return nil, nil, nil
}

// eager is a client that reads again as soon as it has an answer.
type eager struct {
	r    *Replica
	n    atomic.Int64
	stop atomic.Bool
}

// Done implements Caller.
func (c *eager) Done(any, error) {
	c.n.Add(1)
	if !c.stop.Load() {
		_ = c.r.Read(c) // fails only after the end
	}
}

// underLoad returns the leader of a cluster of one voter, with a client that always waits.
func underLoad(t *testing.T) (*Replica, *eager) {
	log, err := wal.Create(wal.Options{FS: vfs.NewMem(), Dir: "log", ClusterID: 1, MemberID: 1}, wal.Position{}, nil)
	require.NoError(t, err)
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 1000, HeartbeatTicks: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1}, Learners: []uint64{2}}})
	require.NoError(t, err)
	began := time.Now()
	r := New(Config{
		Node: node, Log: log, State: idle{}, OnAnswered: func() {}, Now: func() time.Duration { return time.Since(began) },
		Send: func([]*raftpb.Message) {}, RequestTicks: 1 << 40, RetryTicks: 5,
	})
	client := &eager{r: r}
	t.Cleanup(func() {
		client.stop.Store(true)
		assert.True(t, returns(func() { assert.NoError(t, r.Close()) }), "Close does not return")
	})
	require.Eventually(t, r.CanReadLocally, time.Minute, time.Millisecond)
	require.NoError(t, r.Read(client))
	return r, client
}

// returns reports whether f returns in time.
func returns(f func()) bool {
	done := make(chan struct{})
	go func() {
		f()
		close(done)
	}()
	select {
	case <-done:
		return true
	case <-time.After(time.Minute):
		return false
	}
}

// The goroutine that delivers a message of another member also reads the next one from the
// connection. It must not stay in the loop as long as there are requests of clients.
func TestDeliver_ReturnsUnderLoad(t *testing.T) {
	r, client := underLoad(t)
	require.True(t, returns(func() {
		assert.NoError(t, r.Deliver(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: new(r.Status().Term)}))
	}))
	before := client.n.Load()
	require.Eventually(t, func() bool { return client.n.Load() > before }, time.Minute, time.Millisecond, "the loop goes on")
}

func TestClose_ReturnsUnderLoad(t *testing.T) {
	r, _ := underLoad(t)
	r.Kick()
	require.True(t, returns(func() { _ = r.Close() }))
}

// failing is a State that cannot continue.
type failing struct {
	broken
	asked int
}

func (f *failing) Sweep() (bool, error) {
	f.asked++
	return false, errors.New("the disk is broken")
}

// The loop has failed in the middle of a turn, and has not ended yet. A message that arrives at
// this moment must not continue with the rest of that turn's work.
func TestDeliver_NotAfterAFailedTurn(t *testing.T) {
	log, err := wal.Create(wal.Options{FS: vfs.NewMem(), Dir: "log", ClusterID: 1, MemberID: 1}, wal.Position{}, nil)
	require.NoError(t, err)
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 1000, HeartbeatTicks: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}}})
	require.NoError(t, err)
	state := &failing{}
	r := &Replica{appends: newQueue[*raft.Append](), applies: newQueue[*raft.Apply]()} // without its goroutines
	r.core = NewCore(Config{
		Node: node, Log: log, State: state, OnAnswered: func() {}, Now: func() time.Duration { return 0 },
		Send: func([]*raftpb.Message) {}, RequestTicks: 50, RetryTicks: 5,
	}, (*goroutines)(r))
	_, err = r.turn()
	require.ErrorContains(t, err, "the disk is broken")
	require.NoError(t, r.Deliver(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(1)}))
	require.Equal(t, 1, state.asked)
}
