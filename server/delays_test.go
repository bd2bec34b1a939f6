package server

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/internal/replica"
)

func TestDelays_LogsLateHeartbeatsAndReads(t *testing.T) {
	const interval = 100 * time.Millisecond
	leading := func(alone bool) replica.Status {
		return replica.Status{IsLeader: true, CanReadLocally: alone}
	}
	for name, c := range map[string]struct {
		pause  time.Duration
		status replica.Status
		line   string // its beginning; "" for none
		late   int
	}{
		"on time":        {2 * interval, leading(false), "", 0},
		"late":           {3 * interval, leading(false), "leader failed to send out heartbeat on time", 2},
		"sole member":    {3 * interval, leading(true), "", 0},
		"follower":       {3 * interval, replica.Status{}, "", 0},
		"slow barrier":   {interval, replica.Status{SlowReads: 1}, "waiting for ReadIndex response took too long", 0},
		"failed barrier": {interval, replica.Status{FailedReads: 1}, "timed out waiting for read index response", 0},
	} {
		core, logs := observer.New(zap.WarnLevel)
		now, late := time.Now(), 0
		d := newDelays(zap.New(core), interval, func() { late++ }, now)
		d.note(now.Add(c.pause), c.status)
		d.note(now.Add(2*c.pause), c.status)
		require.Equal(t, c.late, late, name)
		require.Equal(t, c.line == "", logs.Len() == 0, name)
		for _, line := range logs.All() {
			require.True(t, strings.HasPrefix(line.Message, c.line), "%s: %s", name, line.Message)
		}
	}
}
