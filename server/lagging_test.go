package server

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
)

// cut drops the appends to the member with the ID to. If transfers is set, it also drops the last message of a transfer of
// the leadership.
type cut struct {
	to        atomic.Uint64
	transfers atomic.Bool
}

func (c *cut) around(send func([]*raftpb.Message)) func([]*raftpb.Message) {
	return func(all []*raftpb.Message) {
		send(slices.DeleteFunc(slices.Clone(all), func(m *raftpb.Message) bool {
			return m.GetType() == raftpb.MsgApp && m.GetTo() == c.to.Load() || m.GetType() == raftpb.MsgTimeoutNow && c.transfers.Load()
		}))
	}
}

// call makes calls at a member that lags, and heals the cut when they have begun. It returns their errors, and the names of the
// calls that did not wait for that.
func (c *cut) call(t *testing.T, at *Member, requests map[string]func() error) (answers map[string]error, early []string) {
	t.Helper()
	type outcome struct {
		what string
		err  error
	}
	done, before := make(chan outcome, len(requests)), started(at)
	for what, do := range requests {
		go func() { done <- outcome{what, do()} }()
	}
	require.Eventually(t, func() bool { return started(at) >= before+uint64(len(requests)) }, time.Minute, time.Millisecond)
	time.Sleep(200 * time.Millisecond) // a call that does not wait has its answer by then
	answered := len(done)
	c.to.Store(0)
	answers = map[string]error{}
	for i := range cap(done) {
		o := <-done
		if i < answered && !lagged(o.err) {
			early = append(early, o.what)
		}
		answers[o.what] = caughtUp(o.err, requests[o.what])
	}
	return answers, early
}

// lagged reports whether a member has not caught up within the time that some calls wait for it. These calls have had no
// effect.
func lagged(err error) bool {
	return err != nil && strings.Contains(err.Error(), errs.TimeoutWaitAppliedIndex.Error())
}

// caughtUp returns err, the error of a call. If the member has lagged for too long, it repeats the call.
func caughtUp(err error, call func() error) error {
	for began := time.Now(); lagged(err) && time.Since(began) < time.Minute; {
		err = call()
	}
	return err
}

// lagging starts three members. The returned follower lags while the cut has its ID.
func lagging(t *testing.T) (members []*Member, leader, follower int, c *cut) {
	c = &cut{}
	configs := steadyClusterOf(t, 3)
	for _, one := range configs {
		one.BcryptCost = 4
		one.StrictReconfigCheck = false // it would refuse changes soon after the start
	}
	env := defaultEnvironment()
	env.sending = c.around
	members = startAllWith(t, configs, environments(len(configs), env))
	leader = leaderOf(t, members)
	return members, leader, (leader + 1) % 3, c
}

// started returns the number of calls that a member has started.
func started(m *Member) (n uint64) {
	for _, one := range m.rpc.Stats().Methods {
		n += one.Started
	}
	return n
}

// open returns the number of calls that a member has started and not ended.
func open(m *Member) (n uint64) {
	for _, one := range m.rpc.Stats().Methods {
		n += one.Started
		for _, ended := range one.Handled {
			n -= ended
		}
	}
	return n
}
