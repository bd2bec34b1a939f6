package datadir

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// lockAttempts limits how often lockTransient finds that the file was replaced.
const lockAttempts = 10

// lockTransient locks a file that unlock deletes. It returns errors.ErrUnsupported if the kernel lacks locks of open file
// descriptions. Such a lock also excludes other openings in this process, and the POSIX locks of earlier versions.
func lockTransient(name string) (unlock func() error, err error) {
	for range lockAttempts {
		f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, privateFile)
		if err != nil {
			return nil, err
		}
		if err := setLock(f, unix.F_WRLCK); err != nil {
			_ = f.Close() // nothing was written
			if errors.Is(err, unix.EINVAL) {
				return nil, errors.ErrUnsupported
			}
			return nil, err
		}
		// Close alone would not unlock while a starting child process has a copy of the descriptor.
		release := func() error { return errors.Join(setLock(f, unix.F_UNLCK), f.Close()) }
		switch there, err := hasName(f, name); {
		case err != nil:
			return nil, errors.Join(err, release())
		case there:
			return func() error {
				if there, _ := hasName(f, name); there { // else the directory was moved, and the name may belong to another process
					_ = os.Remove(name) // a file that stays does no harm
				}
				return release()
			}, nil
		}
		// The last holder has deleted the file since it was opened, so this lock excludes no process.
		if err := release(); err != nil {
			return nil, err
		}
	}
	return nil, errors.New("the file is replaced again and again")
}

func setLock(f *os.File, kind int16) error {
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind})
}
