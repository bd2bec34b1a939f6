package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/store"
	"etcd.alt/test/sim/disk"
)

// A sync of one of the storage engine's files fails, and the store is opened again without a
// power cut. The log may then delete what the store calls durable, so that must survive a power
// cut, with all tables. The engine ensures it: before Open deletes a table, it writes the list
// of tables to a new file and syncs that.
func TestStore_AfterFailedSync(t *testing.T) {
	for _, part := range []string{"MANIFEST", ".sst"} {
		for name, work := range map[string]func(*store.Store) error{"flush": (*store.Store).Flush, "compaction": (*store.Store).Compact} {
			t.Run(name+" "+part, func(t *testing.T) {
				fs, failed := disk.New(), make(chan error, 1)
				open := func() *store.Store {
					s, err := store.Open(store.Options{FS: fs, Dir: "/store", DisableAutomaticCompactions: true, OnFatal: func(err error) { failed <- err }})
					require.NoError(t, err)
					return s
				}
				put := func(s *store.Store, n uint64) {
					b := s.NewBatch()
					b.SetRecord(store.Revision{Main: int64(n)}, false, []byte("value"), nil)
					b.SetApplied(store.Applied{Index: n, Term: 1, Revision: int64(n)})
					require.NoError(t, b.Commit())
				}
				durable := func(s *store.Store) uint64 {
					a, _, err := s.DurableApplied()
					require.NoError(t, err)
					return a.Index
				}
				s := open()
				for n := range uint64(3) {
					put(s, n+1)
					require.NoError(t, s.Flush())
				}
				if name == "flush" {
					put(s, 4)
				}
				fs.Inject(failFiles(disk.OpSync, part, errInputOutput))
				go func() { _ = work(s) }() // the engine may never return from it
				require.ErrorContains(t, <-failed, errInputOutput.Error())

				fs = fs.KillImage()
				s = open()
				want := durable(s)
				require.GreaterOrEqual(t, want, uint64(3))
				require.NoError(t, s.Close()) // replaced tables are deleted now

				fs = fs.CrashImage(disk.KeepBytes{}) // all names, but no bytes that were not synced
				s = open()
				require.Equal(t, want, durable(s))
				records, c := 0, s.Records(store.Revision{}, store.Revision{})
				for c.Next() {
					_, err := c.Value()
					require.NoError(t, err)
					records++
				}
				require.NoError(t, c.Close())
				require.EqualValues(t, want, records)
				require.NoError(t, s.Close())
			})
		}
	}
}
