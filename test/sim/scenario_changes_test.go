package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/internal/member"
)

// removeAbove requests the removal of a member, on the condition that the cluster has more than least members.
func (s *site) removeAbove(t *testing.T, id uint64, least int, caller *count) {
	t.Helper()
	change := member.Remove(id)
	change.Id = new(50 + id)
	data, err := proto.Marshal(change)
	require.NoError(t, err)
	require.NoError(t, s.core.ProposeChange(change.GetId(), data, func() error {
		if len(s.m.View().Members.Members) <= least {
			return errs.Unhealthy
		}
		return nil
	}, caller))
}

// Two removals are requested at the same time. The later one in the log must have been checked against the
// result of the earlier one. Both are answered without a tick.
func TestChanges_ConcurrentOnesAreCheckedInTurn(t *testing.T) {
	for place, asked := range map[string][2]uint64{
		"at the leader": {1, 1}, "at one follower": {2, 2}, "at two followers": {2, 3}, "at the leader and a follower": {1, 2},
	} {
		for allowed, least := range map[string]int{"one is allowed": 4, "both are allowed": 3} {
			t.Run(place+", "+allowed, func(t *testing.T) {
				c := newSites(t, 5, false)
				leader := c.elect(1)
				for range 3 {
					c.tick()
				}
				var answers count
				c.all[asked[0]].removeAbove(t, 4, least, &answers)
				c.all[asked[1]].removeAbove(t, 5, least, &answers)
				c.settle()
				require.Len(t, leader.m.View().Members.Members, least)
				require.EqualValues(t, 2, answers.n.Load())
				require.EqualValues(t, least-3, answers.failed.Load())
			})
		}
	}
}

// A forwarded removal is delayed until another one is applied. Its member may have become the leader meanwhile.
func TestChanges_DelayedOneIsCheckedAgain(t *testing.T) {
	for name, next := range map[string]uint64{"same leader": 1, "the asked member leads": 2, "a third member leads": 3} {
		t.Run(name, func(t *testing.T) {
			c := newSites(t, 5, false)
			leader, second := c.elect(1), c.all[2]
			for range 3 {
				c.tick()
			}
			var first, delayed count
			second.removeAbove(t, 5, 4, &delayed)
			require.NoError(t, second.core.Turn())
			underWay := second.sent
			second.sent = nil
			leader.removeAbove(t, 4, 4, &first)
			c.settle()
			leader.core.Transfer(next)
			c.settle()
			require.True(t, c.all[next].core.Status().IsLeader)

			for _, m := range underWay {
				c.carry(second, m)
			}
			c.settle()
			require.Len(t, leader.m.View().Members.Members, 4)
			require.Zero(t, first.failed.Load())
			require.EqualValues(t, 1, delayed.failed.Load())
		})
	}
}
