package server

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/archive"
)

// A later restore gives a member the same ID. The archive must show which of the two it belongs to.
func TestArchive_NamesTheRestoreOfItsMember(t *testing.T) {
	t.Parallel()
	c := clusterOf(t, 1)[0]
	c.ArchiveDir = t.TempDir()
	restoreInto(t, saveKeys(t, "a"), c)
	m := start(t, c)
	require.Eventually(t, func() bool { return m.archived() > 0 }, time.Minute, 10*time.Millisecond)
	history, err := archive.LastRepair(vfs.Default, filepath.Join(c.ArchiveDir, hex(m.state.Data.Identity.MemberID)))
	require.NoError(t, err)
	require.NotEmpty(t, history)
}

func TestArchive_BaseHasItsAge(t *testing.T) {
	t.Parallel()
	m := start(t, clusterOf(t, 1)[0])
	began := time.Now()
	base, err := m.archiveBase()
	require.NoError(t, err)
	defer base.Close()
	age := base.Age()
	require.Positive(t, age)
	require.LessOrEqual(t, age, time.Since(began))
}
