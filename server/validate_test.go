package server

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/test/member"
)

// Upstream ignores these settings, so that there are members that run with them.
func TestSettingsWithoutEffectTogether_AreWarnedOf(t *testing.T) {
	t.Parallel()
	ca := member.NewAuthority(t, "ca")
	cert, key := ca.Issue("member")
	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{"--auto-compaction-mode=revision", "--auto-compaction-retention=1h"}, "nothing will be compacted"},
		{[]string{"--peer-cert-allowed-cn=a"}, "--peer-cert-allowed-cn=a has no effect on incoming connections: no certificate is asked for"},
		{[]string{"--peer-cert-allowed-hostname=a"}, "--peer-cert-allowed-hostname=a has no effect"},
		{[]string{"--client-cert-allowed-hostname=a"}, "--client-cert-allowed-hostname=a has no effect"},
		{[]string{"--peer-crl-file=" + ca.Revoke()}, "--peer-crl-file="},
		{[]string{"--client-crl-file=" + ca.Revoke()}, "--client-crl-file="},
		{[]string{"--peer-auto-tls", "--peer-trusted-ca-file=" + ca.File()}, "--peer-auto-tls=true has no effect"},
		{[]string{"--feature-gates=PriorityRequest=true,FastLeaseKeepAlive=true"}, "has gates without effect in this version: PriorityRequest=true"},
	} {
		for _, secure := range []bool{false, true} {
			c, _, err := Parse(tc.args, nil, nil)
			require.NoError(t, err)
			c.DataDir = t.TempDir()
			c.ListenClientURLs, c.ListenPeerURLs = mustURLs("http://"+member.FreeAddress(t)), mustURLs("http://"+member.FreeAddress(t))
			if secure {
				c.ClientCertFile, c.ClientKeyFile, c.PeerCertFile, c.PeerKeyFile = cert, key, cert, key
				c.ListenClientURLs, c.ListenPeerURLs = mustURLs("https://"+member.FreeAddress(t)), mustURLs("https://"+member.FreeAddress(t))
			}
			core, logged := observer.New(zapcore.WarnLevel)
			m, err := Start(t.Context(), c, zap.New(core))
			require.NoError(t, err, tc.args)
			require.NoError(t, m.Close())
			messages := ""
			for _, e := range logged.All() {
				messages += e.Message + "\n"
			}
			require.Contains(t, messages, tc.want)
		}
	}
}
