package peer

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

// logged starts a member and returns the lines of its log.
func logged(t *testing.T, id uint64, change func(*Config)) (*node, *observer.ObservedLogs) {
	core, lines := observer.New(zapcore.InfoLevel)
	return start(t, id, listen(t), func(_ *node, c *Config) {
		c.Logger = zap.New(core)
		if change != nil {
			change(c)
		}
	}), lines
}

// line waits for a line and returns its fields as text.
func line(t *testing.T, lines *observer.ObservedLogs, level zapcore.Level, message string) map[string]any {
	t.Helper()
	soon(t, func() bool { return lines.FilterMessage(message).Len() > 0 }, message)
	one := lines.FilterMessage(message).All()[0]
	require.Equal(t, level, one.Level, message)
	return one.ContextMap()
}

// Operators and container scripts search the log for these sentences.
func TestLog_NamesBothMembersOfAConnection(t *testing.T) {
	a, ofA := logged(t, 1, nil)
	b := start(t, 2, listen(t))
	introduce(t, a, b)
	up := line(t, ofA, zapcore.InfoLevel, "established TCP streaming connection with remote peer")
	require.Equal(t, []any{"1", "2"}, []any{up["member-id"], up["peer-id"]})
	b.stop()
	down := line(t, ofA, zapcore.WarnLevel, "peer became inactive")
	require.Equal(t, []any{"1", "2"}, []any{down["member-id"], down["peer-id"]})
	require.NotEmpty(t, down["error"])
}

func TestLog_NamesBothClustersOfAMismatch(t *testing.T) {
	a, ofA := logged(t, 1, nil)
	b, ofB := logged(t, 2, func(c *Config) { c.ClusterID = 0xc2 })
	require.NoError(t, a.Add(2, []string{b.url}))
	asks := line(t, ofA, zapcore.WarnLevel, "request sent was ignored by remote peer due to cluster ID mismatch")
	require.Equal(t, map[string]any{"member-id": "1", "peer-id": "2", "cluster-id": "c1", "peer-cluster-id": "c2", "error": "cluster ID mismatch"}, asks)
	asked := line(t, ofB, zapcore.WarnLevel, "request cluster ID mismatch")
	delete(asked, "remote-address")
	require.Equal(t, map[string]any{"member-id": "2", "peer-id": "1", "cluster-id": "c2", "peer-cluster-id": "c1", "error": "cluster ID mismatch"}, asked)
}

func TestLog_NamesTheMemberThatACallWasFor(t *testing.T) {
	a, ofA := logged(t, 1, nil)
	b := start(t, 2, listen(t))
	require.NoError(t, a.Add(2, []string{b.url}))
	require.NoError(t, b.Add(3, []string{a.url}), "an address that another member had before")
	asked := line(t, ofA, zapcore.WarnLevel, "ignored streaming request; ID mismatch")
	require.Equal(t, []any{"1", "2", "3"}, []any{asked["member-id"], asked["peer-id"], asked["requested-id"]})
}
