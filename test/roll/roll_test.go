package roll

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/test/member"
)

// TestUpgrade_MemberByMember replaces the released version by the one of this tree, on the same
// data directories and under load. Each version sends the other one a snapshot: a member is
// away until the log is cut, and a leader of the other version brings it up to date.
func TestUpgrade_MemberByMember(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes a minute")
	}
	older, newer := released(t), member.Build(t)
	f := newFleet(t, older)
	l := begin(t, f.endpoints())
	began := time.Now()
	step := func(what string) {
		t.Helper()
		l.goesOn()
		t.Logf("%5.1f s: %s", time.Since(began).Seconds(), what)
	}
	leader := f.leader(0)
	first, second := (leader+1)%3, (leader+2)%3

	step("a new member is away, and an old leader sends it a snapshot")
	f.catchUp(first, newer, leader)
	f.agree()

	step("an old member is away, and a new leader sends it a snapshot")
	f.lead(first)
	f.grantTwice(first)
	f.catchUp(second, older, first)
	f.agree()
	f.revokeAt(second)

	step("a compaction with members of both versions")
	f.persist("compact", func(ctx context.Context) error {
		_, err := f.clients[leader].Compact(ctx, l.seen.Load())
		return err
	})
	f.agree()

	step("the second member is killed, and comes back new")
	f.members[second].Kill()
	f.install(second, newer)
	f.members[second].Start()
	f.agree()

	step("the last member is replaced while it leads")
	f.lead(leader)
	f.members[leader].Stop()
	f.install(leader, newer)
	f.members[leader].Start()
	f.agree()

	step("the clients are asked")
	l.judge()
	f.agree()
}

// The log of a member that has just installed a snapshot lacks the entry with which its followers would compare theirs.
func TestUpgrade_OldLeaderSendsNoSnapshotToCurrentFollowers(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs the released version")
	}
	older, newer := released(t), member.Build(t)
	f := newFleet(t, older)
	for i := range 2 {
		f.members[i].Stop()
		f.install(i, newer)
		f.members[i].Start()
	}
	f.lead(0)
	f.catchUp(2, older, 0)
	before := f.snapshots(0) + f.snapshots(1)
	f.lead(2)
	f.persist("put", func(ctx context.Context) error {
		_, err := f.clients[0].Put(ctx, "k", "v")
		return err
	})
	f.agree()
	require.Equal(t, before, f.snapshots(0)+f.snapshots(1))
}

// catchUp stops a member, and starts a binary in its place when the leader at from has deleted the entries that it needs. So
// the leader sends it a snapshot. A leader deletes entries in the background: the member may come back too early, and has to
// leave again, for longer.
func (f *fleet) catchUp(i int, binary string, from int) {
	f.t.Helper()
	for n := range 10 {
		f.members[i].Stop()
		time.Sleep(time.Duration(n) * time.Second)
		f.cutLog(from)
		f.install(i, binary)
		f.members[i].Start()
		if f.snapshots(i) > 0 {
			return
		}
	}
	f.t.Fatal("the member has got no snapshot")
}

// grantTwice gives a role two permissions with the same first key. The released version keeps them in the other order.
func (f *fleet) grantTwice(i int) {
	f.t.Helper()
	_, err := f.clients[i].RoleAdd(f.t.Context(), "twice")
	require.NoError(f.t, err)
	for _, end := range []string{"b", ""} {
		_, err := f.clients[i].RoleGrantPermission(f.t.Context(), "twice", "a", end, client.PermRead)
		require.NoError(f.t, err)
	}
}

// revokeAt checks that member i finds both permissions of grantTwice.
func (f *fleet) revokeAt(i int) {
	f.t.Helper()
	for _, end := range []string{"b", ""} {
		_, err := f.clients[i].RoleRevokePermission(f.t.Context(), "twice", "a", end)
		require.NoError(f.t, err)
	}
}

// cutLog writes until the leader at i deletes entries that a stopped member needs. It keeps 64 MiB of them as long as it takes
// the member for active, which is a second or two after the member has stopped.
func (f *fleet) cutLog(i int) {
	f.t.Helper()
	value := string(make([]byte, 1<<20))
	for n := range 96 {
		f.persist("put much", func(ctx context.Context) error {
			_, err := f.clients[i].Put(ctx, fmt.Sprintf("much/%d", n%4), value)
			return err
		})
	}
}
