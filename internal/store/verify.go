package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/segment"
)

// tableSuffix is the file name suffix of the engine's tables.
const tableSuffix = ".sst"

// Verify reads every table and segment in dir, and checks the checksums of all blocks. dir must not change meanwhile.
// The error names the damaged file. The callback rest, if set, is called before each read, and may sleep to leave
// time for requests.
// If ctx ends, Verify returns its cause before the next file.
func Verify(ctx context.Context, fs vfs.FS, dir string, rest func()) error {
	names, err := fs.List(dir)
	if err != nil {
		return fmt.Errorf("store: verify %s: %w", dir, err)
	}
	for _, name := range names {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := VerifyFile(fs, fs.PathJoin(dir, name), rest); err != nil {
			return err
		}
	}
	return nil
}

// VerifyFile is Verify for one file. Files that are neither tables nor segments pass.
func VerifyFile(fs vfs.FS, path string, rest func()) error {
	if strings.HasSuffix(path, segment.Suffix) {
		if err := segment.Verify(fs, path, rest); err != nil {
			return fmt.Errorf("store: %w", err)
		}
		return nil
	}
	if !strings.HasSuffix(path, tableSuffix) {
		return nil
	}
	file, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return fmt.Errorf("store: verify: %w", err)
	}
	if err := verifyTable(file, rest); err != nil {
		return fmt.Errorf("store: %s is damaged: %w", path, err)
	}
	return nil
}

// verifyTable checks the blocks of a table, and closes its file.
func verifyTable(file vfs.File, rest func()) error {
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	if rest != nil {
		readable = &restingTable{readable, rest}
	}
	table, err := sstable.NewReader(context.Background(), readable, sstable.ReaderOptions{})
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	return errors.Join(table.ValidateBlockChecksums(), table.Close())
}

// restingTable calls rest before each read.
type restingTable struct {
	objstorage.Readable
	rest func()
}

// ReadAt implements objstorage.Readable.
func (t *restingTable) ReadAt(ctx context.Context, p []byte, off int64) error {
	t.rest()
	return t.Readable.ReadAt(ctx, p, off)
}

// NewReadHandle implements objstorage.Readable.
func (t *restingTable) NewReadHandle(objstorage.ReadBeforeSize) objstorage.ReadHandle {
	h := objstorage.MakeNoopReadHandle(t)
	return &h
}

// optionsPrefix is the prefix of the files in which the engine records its options.
const optionsPrefix = "OPTIONS-"

// checkOptions returns an error if an options file of the engine cannot be parsed. Unlike the engine's own error, it
// names the file.
func (s *Store) checkOptions() error {
	names, err := s.opts.FS.List(s.opts.Dir)
	if err != nil {
		return nil // the engine's error is enough
	}
	for _, name := range names {
		path := s.opts.FS.PathJoin(s.opts.Dir, name)
		if !strings.HasPrefix(name, optionsPrefix) {
			continue
		}
		if err := s.parseOptions(path); err != nil {
			return fmt.Errorf("%s is damaged: %w", path, err)
		}
	}
	return nil
}

// parseOptions returns nil for a file that cannot be opened, because that is no sign of damage.
func (s *Store) parseOptions(path string) error {
	file, err := s.opts.FS.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, 1<<20))
	if err != nil {
		return err
	}
	o := s.engineOptions()
	o.EnsureDefaults()
	return o.CheckCompatibility(s.opts.Dir, string(content))
}
