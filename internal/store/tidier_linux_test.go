package store

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/segment"
	"etcd.alt/internal/unlink"
)

// deletingStore returns a store that is deleting two segments of three steps each. Each rest lasts until the tidier is stopped.
func deletingStore(t *testing.T) (s *Store, segments []string, rests *int) {
	rests = new(int)
	resting := make(chan struct{})
	s, err := Open(Options{Dir: t.TempDir(), Pace: func() func() {
		return func() {
			if *rests++; *rests == 1 {
				close(resting)
			}
			<-s.tidying.ended
		}
	}})
	require.NoError(t, err)
	b := s.NewBatch()
	for main := int64(1); main <= 2; main++ {
		put(t, s, main, "value")
		require.NoError(t, s.Flush())
		require.NoError(t, s.records.Seal())
		b.DeleteRecord(Revision{Main: main}, false, len("value"))
	}
	require.NoError(t, b.Commit())
	segments, err = filepath.Glob(filepath.Join(s.Dir(), "*"+segment.Suffix))
	require.NoError(t, err)
	require.Len(t, segments, 2)
	for _, path := range segments {
		require.NoError(t, os.Truncate(path, 3*unlink.StepBytes))
	}
	s.Counted()
	<-resting
	return s, segments, rests
}

func TestClose_EndsADeletionInSteps(t *testing.T) {
	s, segments, rests := deletingStore(t)
	require.NoError(t, s.Close())
	require.Equal(t, 1, *rests)
	require.NoFileExists(t, segments[0])
	require.NoFileExists(t, segments[1])
}

// The member keeps running, and deletes the directory of a retired store in steps.
func TestRetire_LeavesReplacedSegments(t *testing.T) {
	s, segments, rests := deletingStore(t)
	require.NoError(t, s.Retire())
	require.Equal(t, 1, *rests)
	require.FileExists(t, segments[1])
}
