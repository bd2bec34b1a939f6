package segment

import (
	"os"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/unlink"
)

func TestClean_FreesSpaceInSteps(t *testing.T) {
	l := New(Options{FS: vfs.Default, Dir: t.TempDir()})
	path := l.path(segmentName(1))
	require.NoError(t, os.WriteFile(path, make([]byte, 3*unlink.StepBytes), 0o600))
	l.waste.add(path)
	steps := 0
	require.NoError(t, l.clean(func() { steps++ }))
	require.Equal(t, 2, steps, "the last step is the close")
	require.NoFileExists(t, path)
}

// freeSpace is a file system that reports a fixed free space.
type freeSpace struct {
	vfs.FS
	bytes uint64
}

func (f freeSpace) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.bytes, TotalBytes: 1 << 50}, nil
}

// logWithWaste returns a log with replaced segments of the given sizes. The files are sparse.
func logWithWaste(t *testing.T, free uint64, sizes ...int64) *Log {
	l := New(Options{FS: freeSpace{vfs.Default, free}, Dir: t.TempDir()})
	l.Counted()
	for i, size := range sizes {
		path := l.path(segmentName(uint64(i + 1)))
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		require.NoError(t, os.Truncate(path, size))
		l.waste.add(path)
	}
	return l
}

func TestClean_StepsGrowWithTheBacklog(t *testing.T) {
	const gib, small = 1 << 30, 8 * unlink.StepBytes
	for name, tc := range map[string]struct {
		free          uint64
		live, garbage int64 // in the current segments
		queued        int64 // behind the first file
		rests         int   // for the first file
	}{
		"ordinary backlog":          {free: 100 * gib, garbage: gib, rests: 7},
		"less garbage than records": {free: 100 * gib, live: 20 * gib, garbage: 20 * gib, rests: 7},
		"garbage in segments":       {free: 100 * gib, garbage: 2 * gib, rests: 3},
		"more garbage in segments":  {free: 100 * gib, garbage: 3 * gib, rests: 1},
		"garbage in replaced files": {free: 100 * gib, queued: 20 * gib},
		"little free space":         {free: 2 * gib, live: 20 * gib, garbage: gib, rests: 3},
		"no free space":             {},
	} {
		t.Run(name, func(t *testing.T) {
			l := logWithWaste(t, tc.free, small, tc.queued)
			// The second link keeps the test short, because such a file is deleted without steps.
			require.NoError(t, os.Link(l.path(segmentName(2)), l.path("link")))
			current := part{file: &file{}, end: headerBytes + tc.live + tc.garbage}
			current.live.Store(tc.live)
			l.publish([]part{current}, 0, 0)
			rests := 0
			require.NoError(t, l.clean(func() { rests++ }))
			require.Equal(t, tc.rests, rests)
			require.NoFileExists(t, l.path(segmentName(1)))
		})
	}
}

func TestClean_StepsKeepUpWithAppends(t *testing.T) {
	const size = 16 * unlink.StepBytes
	for name, tc := range map[string]struct {
		live     int64
		appended int // during each rest
		rests    int
	}{
		"no writes":                 {rests: 15},
		"slow writes":               {appended: unlink.StepBytes / lead / 2, rests: 15},
		"fast writes":               {appended: 4 * unlink.StepBytes / lead, rests: 4},
		"less garbage than records": {live: size, appended: 4 * unlink.StepBytes / lead, rests: 15},
	} {
		t.Run(name, func(t *testing.T) {
			l := logWithWaste(t, 1<<40, size)
			current := part{file: &file{}, end: headerBytes + tc.live}
			current.live.Store(tc.live)
			l.publish([]part{current}, 0, 0)
			rests, value := 0, make([]byte, tc.appended)
			require.NoError(t, l.clean(func() {
				rests++
				l.Append([]Record{{Revision: Revision{Main: int64(rests)}, Value: value}})
			}))
			require.Equal(t, tc.rests, rests)
		})
	}
}

func TestLink_DoesNotWaitForADeletionInSteps(t *testing.T) {
	l, rests := logWithWaste(t, 1<<40, 3*unlink.StepBytes), 0
	_, err := l.Rewrite(Gap{}, nil, func() {
		rests++
		require.True(t, l.rewriting.TryLock(), "Link would block")
		l.rewriting.Unlock()
		require.NoError(t, l.Link(t.TempDir(), func() error { return nil }))
	})
	require.NoError(t, err)
	require.Equal(t, 2, rests)
}

func TestRewriteAll_EndsADeletionInSteps(t *testing.T) {
	l, rests := logWithWaste(t, 1<<40, 3*unlink.StepBytes, 3*unlink.StepBytes), 0
	rewritten := make(chan error, 1)
	require.NoError(t, l.clean(func() {
		if rests++; rests == 1 {
			go func() { rewritten <- l.RewriteAll(nil, nil) }()
			for l.waste.hurried.Load() == 0 {
				runtime.Gosched()
			}
		}
	}))
	require.NoError(t, <-rewritten)
	require.Equal(t, 1, rests)
	require.NoFileExists(t, l.path(segmentName(1)))
	require.NoFileExists(t, l.path(segmentName(2)))
}
