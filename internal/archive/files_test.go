package archive

import (
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// The archive keeps a base from before the retention, so that each moment of it can be restored. A clock that was
// wrong for a while changes nothing.
func TestPrune_KeepsTheRetention(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Unix(1_800_000_000, 0)
	ago := func(days int) time.Time { return now.Add(time.Duration(-days) * day) }
	for name, c := range map[string]struct {
		made []time.Time
		kept int // the first that stays
	}{
		"young":                  {[]time.Time{ago(2), ago(1)}, 0},
		"old":                    {[]time.Time{ago(5), ago(4), ago(3), ago(1)}, 2},
		"after a long stop":      {[]time.Time{ago(11), ago(10), ago(9), ago(8), ago(0)}, 1},
		"a long stop is over":    {[]time.Time{ago(11), ago(10), ago(3), ago(2), ago(1)}, 2},
		"the clock was behind":   {[]time.Time{ago(2), ago(1), time.Unix(0, 0), ago(0)}, 0},
		"the clock was ahead":    {[]time.Time{ago(9), ago(-999), ago(4), ago(3), ago(1)}, 3},
		"the clock is behind":    {[]time.Time{ago(-3), ago(-2), ago(-1)}, 0},
		"the clock is ahead":     {[]time.Time{ago(902), ago(901), ago(900)}, 0},
		"an old and a wrong one": {[]time.Time{ago(4), time.Unix(0, 0), ago(1)}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			fs := disk.New()
			require.NoError(t, fs.MkdirAll("archive", 0o700))
			for i, made := range c.made {
				index := uint64(100 * (i + 1))
				require.NoError(t, fs.WriteFile("archive/"+baseName(index, int64(index), made), nil))
				require.NoError(t, fs.WriteFile("archive/"+segmentName(index-50), nil))
			}
			require.NoError(t, prune(fs, "archive", now, 3*day, 0))
			bases, segments, err := list(fs, "archive")
			require.NoError(t, err)
			require.Len(t, bases, len(c.made)-c.kept)
			require.Equal(t, uint64(100*(c.kept+1)), bases[0].index)
			require.Equal(t, uint64(100*(c.kept+1)-50), segments[0].first)
		})
	}
}

// The clock jumps ahead and stays wrong. The jump counts as one day, also after bases have got the wrong date. The member
// restarts before each base, and still deletes one old base a day.
func TestPrune_AfterABaseWithAWrongDate(t *testing.T) {
	const day = 24 * time.Hour
	for _, years := range []int{1, 1000} {
		h, fs, c := newHistory(t), disk.New(), &clock{time.Unix(1_800_000_000, 0)}
		o := h.options(fs)
		o.Now, o.Base, o.Retention = c.now, h.snapshot, 3*day
		addBase := func() (oldest int64) {
			h.put(nil)
			w := NewWriter(o, h.log, uint64(len(h.log)))
			defer w.Close()
			require.NoError(t, w.Write())
			require.NoError(t, w.AddBase(nil))
			bases, _, err := list(fs, "archive")
			require.NoError(t, err)
			return bases[0].revision
		}
		for range 4 {
			c.Time = c.Add(day)
			require.EqualValues(t, 2, addBase())
		}
		c.Time = c.AddDate(years, 0, 0)
		require.EqualValues(t, 3, addBase())
		c.Time = c.Add(time.Minute)
		require.EqualValues(t, 3, addBase(), "the second base after the jump")
		h.requireRevision(fs, 3)
		for _, oldest := range []int64{4, 5, 7} { // the bases of the revisions 6 and 7 are of one day
			c.Time = c.Add(day)
			require.Equal(t, oldest, addBase())
		}
	}
}

// backwards lists names in descending order. Real file systems list them in any order.
type backwards struct{ vfs.FS }

func (b backwards) List(dir string) ([]string, error) {
	names, err := b.FS.List(dir)
	slices.Reverse(names)
	return names, err
}

// In a cluster without writes, all bases have the same index.
func TestPrune_BasesOfOneIndex(t *testing.T) {
	const day = 24 * time.Hour
	fs, now := disk.New(), time.Unix(1_800_000_000, 0)
	require.NoError(t, fs.MkdirAll("archive", 0o700))
	for age := range time.Duration(10) {
		require.NoError(t, fs.WriteFile("archive/"+baseName(7, 5, now.Add(-age*day)), nil))
	}
	require.NoError(t, prune(backwards{fs}, "archive", now, 3*day, 0))
	bases, _, err := list(fs, "archive")
	require.NoError(t, err)
	require.Len(t, bases, 4)
}
