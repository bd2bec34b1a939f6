package service

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
)

func TestRoleAdd_RefusesALongName(t *testing.T) {
	f := newForgetful(t)
	r := &etcdserverpb.AuthRoleAddRequest{Name: strings.Repeat("r", longestName+1)}
	err := f.conn.Invoke(t.Context(), "/etcdserverpb.Auth/RoleAdd", r, &etcdserverpb.AuthRoleAddResponse{})
	require.EqualError(t, err, "rpc error: code = InvalidArgument desc = etcdserver: the name has 4097 bytes; the maximum is 4096")
}
