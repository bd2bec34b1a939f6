package machine

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/auth"
)

// A login is valid only if it follows the last end of authentication, also within one batch.
func TestLogin_CountsOnlyAfterAuthWasLastDisabled(t *testing.T) {
	w := newWorld(t, nil, verdicts{})
	defer w.close()
	var entries []*raftpb.Entry
	for _, r := range []*etcdserverpb.InternalRaftRequest{
		{Authenticate: &etcdserverpb.InternalAuthenticateRequest{Name: "root", SimpleToken: "before"}},
		{Header: w.as("root"), AuthDisable: &etcdserverpb.AuthDisableRequest{}},
		{AuthEnable: &etcdserverpb.AuthEnableRequest{}},
		{Authenticate: &etcdserverpb.InternalAuthenticateRequest{Name: "root", SimpleToken: "after"}},
	} {
		data, err := r.MarshalVT()
		require.NoError(t, err)
		w.index++
		entries = append(entries, &raftpb.Entry{Index: new(w.index), Term: new(uint64(1)), Data: data})
	}
	e, err := w.m.Apply(entries, func(uint64) bool { return false })
	require.NoError(t, err)
	want := Login{User: "root", Hash: []byte("x"), Revision: w.m.View().Auth.Revision, Token: "after", Index: w.index, Term: 1}
	require.Equal(t, []Login{want}, e.Logins)
}

// Watchers must end before a new state is published. AuthEnable is a change, although it keeps the auth revision.
func TestOnAuthChange_IsCalledBeforeEachPublication(t *testing.T) {
	w := newWorld(t, nil, verdicts{})
	defer w.close()
	var enabled []bool
	w.m.options.OnAuthChange = func(v *auth.View) {
		require.NotSame(t, w.m.View().Auth, v)
		enabled = append(enabled, v.Enabled)
	}
	for _, r := range []*etcdserverpb.InternalRaftRequest{
		{Header: w.as("root"), AuthDisable: &etcdserverpb.AuthDisableRequest{}},
		{Put: &etcdserverpb.PutRequest{Key: []byte("a")}},
		{AuthEnable: &etcdserverpb.AuthEnableRequest{}},
	} {
		require.NoError(t, w.apply(r))
	}
	require.Equal(t, []bool{false, true}, enabled)
}
