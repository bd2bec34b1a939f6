package space

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// reserveStep is how much of the reserve is written at a time. This spreads the writes over
// seconds, so that they do not delay other work.
const reserveStep = 4 * mib

// reserve is a file that only occupies space. Its directory entry is not synced: after a crash,
// a missing file is created again.
type reserve struct {
	fs   vfs.FS
	path string
	size int64 // of the file; 0 if it does not exist
}

// find sets size from the file on disk, which an earlier run may have left.
func (r *reserve) find() error {
	info, err := r.fs.Stat(r.path)
	r.size = 0
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("not a file: %v", info.Mode())
	}
	r.size = info.Size()
	return nil
}

// grow writes the next step, up to size.
func (r *reserve) grow(size int64) error {
	f, err := r.fs.OpenReadWrite(r.path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	// Random bytes, because some file systems compress zeros.
	block := make([]byte, 256<<10)
	rand.NewChaCha8([32]byte{}).Read(block)
	end := min(r.size+reserveStep, size)
	for at := r.size; at < end && err == nil; at += int64(len(block)) {
		_, err = f.WriteAt(block[:min(int64(len(block)), end-at)], at)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, r.find()) // part of it may have been written
	}
	r.size = end
	return nil
}

// giveUp deletes the file.
func (r *reserve) giveUp() error {
	if err := r.fs.Remove(r.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	r.size = 0
	return nil
}
