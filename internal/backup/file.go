package backup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/api/mvccpb"
	"etcd.alt/internal/bolt"
	"etcd.alt/internal/member"
)

// ErrNoHash is returned by Verify for a file without a SHA-256 at its end. A copy of
// upstream's member/snap/db is such a file.
var ErrNoHash = errors.New("the snapshot has no SHA-256 at its end; a file that was copied from a data directory has none")

// File is a snapshot file that is open for reading. Its methods are not for concurrent use.
type File struct {
	// Path is the name of the file.
	Path string

	file vfs.File
	db   *bolt.File
	size int64 // without the hash
	sum  bool  // there is a hash
}

// Open opens a snapshot file. The caller closes it.
func Open(fs vfs.FS, path string) (*File, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	file := &File{Path: path, file: f}
	if err := file.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return file, nil
}

// Every page size of a database is a multiple of pageUnit.
const pageUnit = 512

func (f *File) open() error {
	info, err := f.file.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() {
		return errors.New("a directory is not a snapshot")
	}
	f.size = info.Size()
	if f.size%pageUnit == sha256.Size {
		f.size, f.sum = f.size-sha256.Size, true
	}
	f.db, err = bolt.Open(f.file, f.size)
	return err
}

// Close closes the file.
func (f *File) Close() error { return f.file.Close() }

// HasHash reports whether the 32 bytes of a SHA-256 follow the last page. Only Verify compares them.
func (f *File) HasHash() bool { return f.sum }

// Verify compares the file with the SHA-256 at its end. If the file has none, the error wraps ErrNoHash.
func (f *File) Verify() error {
	if f.size%pageUnit != 0 {
		return fmt.Errorf("%s is damaged: it was cut or extended, because %d bytes are not whole pages and a SHA-256", f.Path, f.size)
	}
	if !f.sum {
		return fmt.Errorf("%s: %w", f.Path, ErrNoHash)
	}
	sum, want := sha256.New(), make([]byte, sha256.Size)
	if _, err := io.Copy(sum, io.NewSectionReader(f.file, 0, f.size)); err != nil {
		return err
	}
	if _, err := f.file.ReadAt(want, f.size); err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), want) {
		return fmt.Errorf("%s is damaged: its last 32 bytes are not the SHA-256 of the others", f.Path)
	}
	return nil
}

// Index returns the index of the last entry that was applied to the database.
func (f *File) Index() (index uint64, err error) { return f.metaNumber(indexKey) }

// Term returns the term that the database has for that entry, or 0 if it has none.
func (f *File) Term() (term uint64, err error) { return f.metaNumber(termKey) }

func (f *File) metaNumber(name string) (n uint64, err error) {
	_, err = f.db.ForEach(metaBucket, func(key, value []byte) (err error) {
		if string(key) == name {
			n, err = number(value)
		}
		return err
	})
	if err != nil {
		return 0, f.wrap(err)
	}
	return n, nil
}

// ClusterVersion returns the version of the cluster in the database, or "" if it has none.
func (f *File) ClusterVersion() (version string, err error) {
	_, err = f.db.ForEach(clusterBucket, func(key, value []byte) error {
		if string(key) == clusterVersionKey {
			version = string(value)
		}
		return nil
	})
	if err != nil {
		return "", f.wrap(err)
	}
	return version, nil
}

// AuthEnabled reports whether authentication is enabled in the database.
func (f *File) AuthEnabled() (enabled bool, err error) {
	_, err = f.db.ForEach(authBucket, func(key, value []byte) error {
		enabled = enabled || string(key) == enabledKey && len(value) == 1 && value[0] == 1
		return nil
	})
	if err != nil {
		return false, f.wrap(err)
	}
	return enabled, nil
}

// Alarms returns the alarms in the database.
func (f *File) Alarms() (alarms []member.Alarm, err error) {
	_, err = f.db.ForEach(alarmBucket, func(key, _ []byte) error {
		a, err := parseAlarm(key)
		alarms = append(alarms, a)
		return err
	})
	if err != nil {
		return nil, f.wrap(err)
	}
	return alarms, nil
}

// Bytes returns the size of the database.
func (f *File) Bytes() int64 { return f.db.Bytes() }

// Status has the figures of a snapshot file.
type Status struct {
	Hash     uint32 // CRC-32C over the names of all buckets, and their keys and values
	Revision int64
	Keys     int // live ones
	Bytes    int64
	Version  string // of the format; "" before 3.6
}

// Status reads the whole file.
func (f *File) Status() (Status, error) {
	s := Status{Bytes: f.db.Bytes()}
	hash := crc32.New(castagnoli)
	var names []string
	if err := f.db.Buckets(func(name []byte) error { names = append(names, string(name)); return nil }); err != nil {
		return s, f.wrap(err)
	}
	live := map[string]struct{}{}
	for _, name := range names {
		hash.Write([]byte(name))
		_, err := f.db.ForEach(name, func(key, value []byte) error {
			hash.Write(key)
			hash.Write(value)
			switch {
			case name == keyBucket:
				rev, tombstone, err := parseRevision(key)
				if err != nil {
					return err
				}
				s.Revision = rev.Main
				var kv mvccpb.KeyValue
				if err := kv.UnmarshalVTUnsafe(value); err != nil {
					return fmt.Errorf("revision %v: %w", rev, err)
				}
				if tombstone {
					delete(live, string(kv.Key))
				} else if len(kv.Key) > 0 {
					live[string(kv.Key)] = struct{}{}
				}
			case name == metaBucket && string(key) == storageVersionKey:
				s.Version = string(value)
			}
			return nil
		})
		if err != nil {
			return s, f.wrap(err)
		}
	}
	s.Hash, s.Keys = hash.Sum32(), len(live)
	return s, nil
}

func (f *File) wrap(err error) error { return fmt.Errorf("%s: %w", f.Path, err) }
