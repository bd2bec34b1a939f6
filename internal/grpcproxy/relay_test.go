package grpcproxy

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMaxRecvBytes_LimitsRanges(t *testing.T) {
	r := newRig(t, func(c *Config) { c.MaxRecvBytes = 1000 })
	c := r.client(r.proxy)
	for range 20 { // the first calls may come before all connections to the member are open
		_, err := c.Put(r.ctx, "k", strings.Repeat("v", 2000))
		require.NoError(t, err)
		_, err = c.Get(r.ctx, "k")
		require.ErrorContains(t, err, "larger than max")
	}
}
