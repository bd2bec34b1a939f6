package archive

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/space/free"
)

const (
	lockFile  = "lock"
	ownerFile = "owner"
	// beatPause is the time between two heartbeats, each of which rewrites ownerFile.
	beatPause = 10 * time.Second
	// silence is the time after which an owner that does not change its file counts as dead.
	silence = 30 * time.Second
)

// Owner identifies a process that writes an archive.
type Owner struct {
	// ID is random. Each call of NewOwner generates a different one.
	ID string `json:"id"`
	// Boot is the boot ID of the operating system; "" if it is unknown.
	Boot string `json:"boot,omitempty"`
	Host string `json:"host,omitempty"`
	PID  int    `json:"pid,omitempty"`
}

// NewOwner returns a new owner in this process.
func NewOwner() Owner {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // on Linux only
	host, _ := os.Hostname()
	return Owner{ID: rand.Text(), Boot: string(bytes.TrimSpace(boot)), Host: host, PID: os.Getpid()}
}

// InUseError is returned while another process may write to the folder of an archive.
type InUseError struct {
	Dir   string
	Owner Owner // its ID is "" if it is unknown
	// Alive is true if the owner was seen to hold the lock or write a heartbeat. Otherwise it may have been killed.
	Alive bool
}

func (e *InUseError) Error() string {
	by := ""
	if e.Owner.Host != "" {
		by = fmt.Sprintf(", process %d on %s", e.Owner.PID, e.Owner.Host)
	}
	if e.Alive {
		return fmt.Sprintf("%s is in use by another member with the same ID%s: give one of the two another --archive-dir", e.Dir, by)
	}
	return fmt.Sprintf("%s was not released%s: it is used when its owner has been silent for %v", e.Dir, by, silence)
}

// claim is the content of ownerFile.
type claim struct {
	Owner
	Beats uint64 `json:"beats"` // changes regularly while the owner is alive
	Free  bool   `json:"free,omitempty"`
}

// ownership lets one process at a time write to a folder. There are two signs of an owner:
//
//   - It has locked lockFile. The lock of a dead process is free at once. Some network file systems lock a file only
//     against processes of the same machine, or not at all.
//   - It rewrites ownerFile every beatPause.
//
// Its methods are safe for concurrent use.
type ownership struct {
	fs   vfs.FS
	dir  string
	self Owner
	now  func() time.Time
	// makeRoom deletes old and incomplete files of the folder. take calls it when the disk is full.
	makeRoom func()

	mu struct {
		sync.Mutex
		held   bool
		lock   io.Closer // nil if the file system has no locks
		beats  uint64
		beaten time.Time // when this process last wrote ownerFile

		other     claim     // the last claim read from another process
		since     time.Time // when other was first read
		contested bool
	}
}

// take makes this process the owner. It returns an InUseError while there may be another one.
func (o *ownership) take() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	lock, err := o.fs.Lock(o.fs.PathJoin(o.dir, lockFile))
	if isBusy(err) {
		o.mu.contested = true
		is, _ := o.read()
		return &InUseError{o.dir, is.Owner, true}
	}
	if err != nil && !isUnsupported(err) {
		return err
	}
	is, err := o.read()
	if err == nil {
		err = o.admitLocked(is, lock != nil)
	}
	if err == nil {
		err = o.beatLocked(false)
		if free.Exhausted(err) {
			o.makeRoom()
			err = o.beatLocked(false)
		}
	}
	if err != nil {
		if lock != nil {
			err = errors.Join(err, lock.Close())
		}
		return err
	}
	o.mu.held, o.mu.lock = true, lock
	return nil
}

// isBusy reports whether another process, or another member in this one, has the lock.
func isBusy(err error) bool {
	var path *iofs.PathError
	return err != nil && !isUnsupported(err) && (errors.Is(err, syscall.EAGAIN) || !errors.As(err, &path))
}

// isUnsupported reports whether err means that the file system has no locks.
func isUnsupported(err error) bool {
	return errors.Is(err, syscall.ENOLCK) || errors.Is(err, syscall.ENOSYS) || errors.Is(err, errors.ErrUnsupported)
}

// admitLocked returns an InUseError if the owner named in the claim may be alive. locked is true if
// this process holds the lock on lockFile.
func (o *ownership) admitLocked(is claim, locked bool) error {
	switch {
	case is == claim{}, is.Free, is.ID == o.self.ID:
		return nil
	case locked && (is.Boot != "" && is.Boot == o.self.Boot || isLocal(o.fs, o.dir)):
		return nil // the previous owner ran on this machine, and no longer holds the lock
	}
	now := o.now()
	if is != o.mu.other {
		o.mu.contested = o.mu.contested || o.mu.other != claim{}
		o.mu.other, o.mu.since = is, now
	}
	if now.Before(o.mu.since) { // the clock was set back
		o.mu.since = now
	}
	if now.Sub(o.mu.since) < silence {
		return &InUseError{o.dir, is.Owner, o.mu.contested}
	}
	return nil
}

// keep reports whether this process is the owner. It writes a heartbeat to ownerFile if one is due.
func (o *ownership) keep() (bool, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if since := o.now().Sub(o.mu.beaten); !o.mu.held || since >= 0 && since < beatPause {
		return o.mu.held, nil
	}
	if err := o.confirmLocked(); err != nil || !o.mu.held {
		return false, err
	}
	return true, o.beatLocked(false)
}

// confirm reads ownerFile and returns an error if this process is not the owner. It is called before files in the folder
// are renamed or deleted.
func (o *ownership) confirm() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	err := o.confirmLocked()
	if err == nil && !o.mu.held {
		err = fmt.Errorf("%s belongs to another process now, or was replaced", o.dir)
	}
	return err
}

// confirmLocked gives up ownership of the folder if ownerFile names another owner or is missing.
func (o *ownership) confirmLocked() error {
	is, err := o.read()
	if err == nil && is.ID != o.self.ID {
		err = o.unlockLocked()
	}
	return err
}

func (o *ownership) unlockLocked() (err error) {
	if o.mu.lock != nil {
		err = o.mu.lock.Close()
	}
	o.mu.held, o.mu.lock = false, nil
	return err
}

// release marks the folder as free and unlocks it. If the write fails, the next process takes over as after a crash.
func (o *ownership) release() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	err := o.confirmLocked()
	if err == nil && o.mu.held {
		err = o.beatLocked(true)
	}
	return errors.Join(err, o.unlockLocked())
}

// isContested reports whether this process has seen another one hold the lock or change ownerFile.
func (o *ownership) isContested() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.contested
}

func (o *ownership) path() string { return o.fs.PathJoin(o.dir, ownerFile) }

// read returns the content of ownerFile, or the zero claim if the file is missing.
func (o *ownership) read() (c claim, err error) {
	b, err := readFile(o.fs, o.path())
	if len(b) > 0 && err == nil && (json.Unmarshal(b, &c) != nil || c.ID == "") {
		c = claim{ID: fmt.Sprintf("unknown: %q", b)}
	}
	return c, err
}

// beatLocked writes a heartbeat to ownerFile.
func (o *ownership) beatLocked(free bool) error {
	o.mu.beats++
	o.mu.beaten = o.now()
	b, err := json.Marshal(claim{o.self, o.mu.beats, free})
	if err != nil {
		return err
	}
	return writeFile(o.fs, o.path(), append(b, '\n'))
}
