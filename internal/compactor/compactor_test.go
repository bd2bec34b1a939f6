package compactor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// drive calls a policy at its interval, with ten new revisions each time. It returns the times
// and revisions of the compactions. fails reports which attempts fail.
func drive(p Policy, until time.Duration, fails func(attempt int) bool) (at []time.Duration, revs []int64) {
	attempt := 0
	revision := int64(1)
	for now := time.Duration(0); now <= until; now += p.Pace() {
		if rev, ok := p.Due(now, revision); ok {
			if attempt++; !fails(attempt) {
				p.Done(now, rev)
				at, revs = append(at, now), append(revs, rev)
			}
		}
		revision += 10
	}
	return at, revs
}

func never(int) bool { return false }

func TestPeriodic_CompactsAtTheRevisionOfAPeriodAgo(t *testing.T) {
	p, err := Parse(ModePeriodic, "10m")
	require.NoError(t, err)
	require.Equal(t, time.Minute, p.Pace())
	at, revs := drive(p, 35*time.Minute, never)
	require.Equal(t, []time.Duration{10 * time.Minute, 20 * time.Minute, 30 * time.Minute}, at)
	require.Equal(t, []int64{1, 101, 201}, revs)
}

func TestPeriodic_LongPeriodIsCompactedEveryHour(t *testing.T) {
	p, err := Parse(ModePeriodic, "3") // hours
	require.NoError(t, err)
	require.Equal(t, 6*time.Minute, p.Pace())
	at, revs := drive(p, 5*time.Hour, never)
	require.Equal(t, []time.Duration{3 * time.Hour, 4 * time.Hour, 5 * time.Hour}, at)
	require.Equal(t, []int64{1, 101, 201}, revs)
}

func TestPeriodic_KeepsItsIntervalAfterALateCall(t *testing.T) {
	p, err := Parse(ModePeriodic, "1h")
	require.NoError(t, err)
	p.Due(0, 1)
	p.Due(time.Hour, 2)
	p.Done(time.Hour+time.Millisecond, 0)
	_, ok := p.Due(2*time.Hour-p.Pace(), 3)
	require.False(t, ok)
	at, ok := p.Due(2*time.Hour, 4)
	require.True(t, ok)
	require.EqualValues(t, 2, at)
}

func TestPeriodic_RetriesAFailedCompaction(t *testing.T) {
	p, err := Parse(ModePeriodic, "10m")
	require.NoError(t, err)
	at, revs := drive(p, 25*time.Minute, func(attempt int) bool { return attempt < 3 })
	require.Equal(t, []time.Duration{12 * time.Minute, 22 * time.Minute}, at)
	require.Equal(t, []int64{21, 121}, revs)
}

func TestPeriodic_SkipsWithoutNewRevisions(t *testing.T) {
	p, err := Parse(ModePeriodic, "10m")
	require.NoError(t, err)
	for now := time.Duration(0); now < time.Hour; now += p.Pace() {
		if at, ok := p.Due(now, 7); ok {
			require.Equal(t, 10*time.Minute, now)
			p.Done(now, at)
		}
	}
}

func TestRevision_KeepsTheLastRevisions(t *testing.T) {
	p, err := Parse(ModeRevision, "15")
	require.NoError(t, err)
	require.Equal(t, 5*time.Minute, p.Pace())
	at, revs := drive(p, 20*time.Minute, never)
	require.Equal(t, []time.Duration{10 * time.Minute, 15 * time.Minute, 20 * time.Minute}, at)
	require.Equal(t, []int64{6, 16, 26}, revs)
	_, ok := p.Due(time.Hour, 41)
	require.False(t, ok, "nothing new")
}

func TestParse_RefusesInvalidValues(t *testing.T) {
	for _, retention := range []string{"", "0", "0s"} {
		p, err := Parse(ModePeriodic, retention)
		require.NoError(t, err)
		require.Nil(t, p)
	}
	p, err := Parse(ModeRevision, "0")
	require.NoError(t, err)
	require.Nil(t, p)
	for _, bad := range [][2]string{{"daily", "1"}, {ModePeriodic, "soon"}, {ModePeriodic, "-1"}, {ModePeriodic, "-1h"}, {ModePeriodic, "9999999999999"}, {ModeRevision, "1h"}, {ModeRevision, "-5"}} {
		_, err := Parse(bad[0], bad[1])
		require.Error(t, err, "%v", bad)
	}
}
