package ctl

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// A watch or a lock may run longer than its certificate is valid.
func TestConfig_FollowsTheCertificateFiles(t *testing.T) {
	ca := member.NewAuthority(t, "ca")
	var run tool
	run.global.cert, run.global.key = ca.Issue("old")
	config, err := run.tls(nil)
	require.NoError(t, err)
	presented := func() string {
		pair, err := config().GetClientCertificate(nil)
		require.NoError(t, err)
		return pair.Leaf.Subject.CommonName
	}
	require.Equal(t, "old", presented())

	cert, key := ca.Issue("new")
	require.NoError(t, os.Rename(cert, run.global.cert))
	require.NoError(t, os.Rename(key, run.global.key))
	require.Equal(t, "new", presented())
}
