package ctl

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/test/member"
)

func TestMirror_ReportsAnInterruptedFirstCopy(t *testing.T) {
	source, err := client.New(t.Context(), client.Config{Endpoints: []string{member.FreeAddress(t)}})
	require.NoError(t, err)
	defer source.Close()
	signalled, cancel := context.WithCancel(t.Context())
	cancel()
	var stderr strings.Builder
	require.NoError(t, (&tool{stderr: &stderr}).runMirror(signalled, &mirror{from: source, bar: &progress{}}, 0))
	require.Equal(t, "The first copy is incomplete: it has ended after 0 keys\n", stderr.String())
}
