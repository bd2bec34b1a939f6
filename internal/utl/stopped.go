package utl

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"etcd.alt/internal/datadir"
)

// lockRetry is the pause before a locked directory is tried again.
const lockRetry = 100 * time.Millisecond

// whenStopped calls use, which locks a data directory. While a member has the directory, whenStopped retries until --timeout.
func (t *tool) whenStopped(use func() error) error {
	for until := time.Now().Add(t.timeout); ; time.Sleep(lockRetry) {
		if err := use(); !errors.Is(err, datadir.ErrInUse) || time.Now().After(until) {
			return err
		}
	}
}

// warnOfOwner logs a warning if another user owns a data directory that is about to be changed. New files belong to
// the user of this process, and no other user can read them.
func (t *tool) warnOfOwner(dir string) {
	info, err := os.Stat(dir)
	if errors.Is(err, os.ErrNotExist) && os.Geteuid() == 0 { // root is about to make it, perhaps in the home of the member
		info, err = os.Stat(filepath.Dir(filepath.Clean(dir)))
	}
	if err != nil {
		return // the command reports the error
	}
	if uid, known := owner(info); known && uid != os.Geteuid() {
		t.log.Warn("the data directory belongs to another user, and the member may be unable to read the new files: give them to its user with chown -R",
			zap.String("data-dir", dir), zap.Int("owner-uid", uid), zap.Int("uid", os.Geteuid()))
	}
}
