package server

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParse_ReplacesValuesThatUpstreamStartsWith(t *testing.T) {
	c, warnings, err := Parse([]string{"--auth-token-ttl=0", "--bcrypt-cost=0", "--self-signed-cert-validity=0", "--watch-progress-notify-interval=50ms"}, nil, nil)
	require.NoError(t, err)
	require.ElementsMatch(t, []string{
		"--auth-token-ttl=0 counts as the default",
		"--bcrypt-cost=0 counts as the default",
		"--self-signed-cert-validity=0 counts as the default",
		"--watch-progress-notify-interval=50ms counts as 100ms",
	}, warnings)
	require.Equal(t, Default().BcryptCost, c.BcryptCost)
	require.Equal(t, Default().AuthTokenTTL, c.AuthTokenTTL)
}
