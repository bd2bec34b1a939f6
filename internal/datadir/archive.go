package datadir

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"etcd.alt/internal/store"
)

// An archive is a directory of files as it travels from member to member:
//
//	magic, number of files (4 bytes), bytes of all files (8 bytes)
//	for each file: length of its name (2 bytes), name, size (8 bytes), content,
//	               CRC-32C of these (4 bytes)
//	magic
//
// All numbers are big-endian.
const archiveMagic = "etcd.alt store 1"

// Limits for unpacking.
const (
	maxArchiveFiles = 1 << 20
	maxArchiveName  = 255
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// archive reads a directory of fs as an archive. It belongs to one goroutine.
type archive struct {
	fs    vfs.FS
	dir   string
	names []string // the files that are not opened yet
	part  io.Reader
	file  vfs.File // the file being read, or nil
	sum   hash.Hash32
	ended bool
}

// newArchive returns an archive of dir. The files in dir must not change any more.
func newArchive(fs vfs.FS, dir string) (*archive, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, wrap(err)
	}
	var bytesOfAll int64
	for _, name := range names {
		info, err := fs.Stat(fs.PathJoin(dir, name))
		if err != nil {
			return nil, wrap(err)
		}
		bytesOfAll += info.Size()
	}
	head := binary.BigEndian.AppendUint32([]byte(archiveMagic), uint32(len(names)))
	head = binary.BigEndian.AppendUint64(head, uint64(bytesOfAll))
	return &archive{fs: fs, dir: dir, names: names, part: bytes.NewReader(head), sum: crc32.New(castagnoli)}, nil
}

// Read implements io.Reader.
func (a *archive) Read(p []byte) (int, error) {
	for {
		n, err := a.part.Read(p)
		if n > 0 || err != nil && err != io.EOF {
			return n, err
		}
		if err := a.next(); err != nil {
			return 0, err
		}
	}
}

// next moves to the next part: the head and content of a file, its sum, the end.
func (a *archive) next() error {
	switch {
	case a.file != nil:
		err := a.file.Close()
		a.file = nil
		a.part = bytes.NewReader(a.sum.Sum(nil))
		return wrap(err)
	case len(a.names) > 0:
		name := a.names[0]
		a.names = a.names[1:]
		return a.open(name)
	case !a.ended:
		a.ended = true
		a.part = strings.NewReader(archiveMagic)
		return nil
	}
	return io.EOF
}

func (a *archive) open(name string) error {
	f, err := a.fs.Open(a.fs.PathJoin(a.dir, name), vfs.SequentialReadsOption)
	if err != nil {
		return wrap(err)
	}
	a.file = f
	info, err := f.Stat()
	if err != nil {
		return wrap(err)
	}
	head := binary.BigEndian.AppendUint16(nil, uint16(len(name)))
	head = append(head, name...)
	head = binary.BigEndian.AppendUint64(head, uint64(info.Size()))
	a.sum.Reset()
	a.part = io.TeeReader(io.MultiReader(bytes.NewReader(head), io.LimitReader(f, info.Size())), a.sum)
	return nil
}

// Close closes the file that is being read.
func (a *archive) Close() error {
	if a.file == nil {
		return nil
	}
	f := a.file
	a.file = nil
	return wrap(f.Close())
}

// errArchive is returned for data that is not an archive, or is truncated or damaged.
var errArchive = errors.New("datadir: damaged snapshot")

// unpack writes the files of an archive into dir, which must exist and be empty, and makes them durable. The
// function room, if set, is called with the total size before the first byte is written. The function rest is
// passed to store.VerifyFile.
func unpack(fs vfs.FS, dir string, r io.Reader, room func(bytes int64) error, rest func()) error {
	var head [len(archiveMagic) + 12]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("%w: read its header: %w", errArchive, err)
	}
	if string(head[:len(archiveMagic)]) != archiveMagic {
		return fmt.Errorf("%w: bad magic at its beginning", errArchive)
	}
	files := binary.BigEndian.Uint32(head[len(archiveMagic):])
	left := int64(binary.BigEndian.Uint64(head[len(archiveMagic)+4:]))
	if files > maxArchiveFiles || left < 0 {
		return fmt.Errorf("%w: %d files of %d bytes", errArchive, files, left)
	}
	if room != nil {
		if err := room(left); err != nil {
			return err
		}
	}
	for range files {
		size, err := unpackFile(fs, dir, r, left, rest)
		if err != nil {
			return err
		}
		left -= size
	}
	end := head[:len(archiveMagic)]
	if _, err := io.ReadFull(r, end); err != nil {
		return fmt.Errorf("%w: read its end: %w", errArchive, err)
	}
	if string(end) != archiveMagic || left != 0 {
		return fmt.Errorf("%w: bad magic at its end, or missing files; %d bytes are left", errArchive, left)
	}
	d, err := fs.OpenDir(dir)
	if err != nil {
		return wrap(err)
	}
	return wrap(errors.Join(d.Sync(), d.Close()))
}

// unpackFile writes the next file and returns its size. The argument most is the largest size that it accepts.
func unpackFile(fs vfs.FS, dir string, r io.Reader, most int64, rest func()) (int64, error) {
	sum := crc32.New(castagnoli)
	r2 := io.TeeReader(r, sum)
	var length [2]byte
	if _, err := io.ReadFull(r2, length[:]); err != nil {
		return 0, fmt.Errorf("%w: a name: %w", errArchive, err)
	}
	name := make([]byte, binary.BigEndian.Uint16(length[:]))
	if len(name) > maxArchiveName {
		return 0, fmt.Errorf("%w: a name of %d bytes", errArchive, len(name))
	}
	var number [8]byte
	if _, err := io.ReadFull(r2, name); err != nil {
		return 0, fmt.Errorf("%w: a name: %w", errArchive, err)
	}
	if _, err := io.ReadFull(r2, number[:]); err != nil {
		return 0, fmt.Errorf("%w: a size: %w", errArchive, err)
	}
	size := int64(binary.BigEndian.Uint64(number[:]))
	if !plainName(string(name)) || size < 0 || size > most {
		return 0, fmt.Errorf("%w: a file %q of %d bytes", errArchive, name, size)
	}
	f, err := fs.Create(fs.PathJoin(dir, string(name)), vfs.WriteCategoryUnspecified)
	if err != nil {
		return 0, wrap(err)
	}
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: 1 << 20}) // one large sync would delay the raft log's syncs
	_, err = io.CopyN(f, r2, size)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return 0, fmt.Errorf("datadir: receive %q: %w", name, err)
	}
	want := sum.Sum(nil)
	var got [4]byte
	if _, err := io.ReadFull(r, got[:]); err != nil {
		return 0, fmt.Errorf("%w: the sum of %q: %w", errArchive, name, err)
	}
	if !bytes.Equal(got[:], want) {
		return 0, fmt.Errorf("%w: the sum of %q is wrong", errArchive, name)
	}
	// The checksum covers only the transfer. The file may already have been damaged on the sender's disk.
	switch err := store.VerifyFile(fs, fs.PathJoin(dir, string(name)), rest); {
	case errors.As(err, new(syscall.Errno)): // a failure of this machine
		return 0, fmt.Errorf("datadir: receive %q: %w", name, err)
	case err != nil:
		return 0, fmt.Errorf("%w: it was damaged before it was sent: %w", errArchive, err)
	}
	return size, nil
}

// plainName reports whether a name stays inside its directory.
func plainName(s string) bool {
	return s != "" && s != "." && s != ".." && !strings.ContainsAny(s, "/\\\x00")
}
