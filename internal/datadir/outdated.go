package datadir

import (
	"fmt"

	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
)

// refuseOutdatedStore returns an error if the store in path is missing, or ends before the log begins. It changes no data.
//
// After an incomplete copy, currentFile or the store's manifest may be older than the other files. The next steps of a start
// would delete the newer stores and tables as leftovers, and the right file would then no longer help.
func (d *Data) refuseOutdatedStore(o *Options, path string) error {
	pointer := d.directory.file(currentFile)
	if there, err := d.directory.exists(path); err != nil {
		return err
	} else if !there {
		return fmt.Errorf("datadir: %s names the store %s, which does not exist", pointer, path)
	}
	inspected := o.Store
	inspected.Dir = path
	return store.Inspect(inspected, func(identity store.Identity, applied store.Applied) error {
		log := o.WAL
		log.ClusterID, log.MemberID = identity.ClusterID, identity.MemberID
		if begins, err := wal.Beginning(log); err != nil || begins <= applied.Index {
			return nil // if the log cannot be read, openLog reports that, with advice
		}
		// The oldest segment may overwrite entries of a released one, and then begins earlier than its header says.
		content, err := wal.Read(log.FS, log.Dir)
		if err != nil || content.Prev.Index <= applied.Index {
			return err
		}
		return fmt.Errorf("%s and %s do not belong together: the store ends at entry %d and the log begins after %d: %s or the store's MANIFEST may be outdated",
			path, o.Log, applied.Index, content.Prev.Index, pointer)
	})
}
