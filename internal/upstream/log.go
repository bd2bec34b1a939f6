// Package upstream reads and writes the logs and the snapshots of upstream's etcd.
package upstream

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	iofs "io/fs"
	"regexp"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Log is the content of a log.
type Log struct {
	// ClusterID and MemberID identify the member that the log belongs to.
	ClusterID, MemberID uint64
	// Entries are the entries after the index that was passed to ReadLog. Term is the term of the
	// entry at that index, or 0 if the log has neither that entry nor a snapshot at it.
	Entries []*raftpb.Entry
	Term    uint64
	// HardState is the last HardState in the log.
	HardState *raftpb.HardState
	// Committed is the commit index that ReadLog has found in it.
	Committed uint64
	// Snapshot is the index of the newest snapshot at or below the commit index. The member's
	// database includes all entries up to that index.
	Snapshot uint64

	v2Keys  bool            // an entry writes a key of the API v2
	changes []*raftpb.Entry // all configuration changes in the log
}

// segment matches the names of the files of a log.
var segment = regexp.MustCompile(`^[0-9a-f]{16}-[0-9a-f]{16}\.wal$`)

// HasLog reports whether dir contains a log. A missing directory is not an error.
func HasLog(fs vfs.FS, dir string) (bool, error) {
	names, err := segments(fs, dir)
	return len(names) > 0, err
}

func segments(fs vfs.FS, dir string) ([]string, error) {
	if _, err := fs.Stat(dir); err != nil {
		return nil, ignoreAbsent(err)
	}
	names, err := fs.List(dir)
	names = slices.DeleteFunc(names, func(name string) bool { return !segment.MatchString(name) })
	slices.Sort(names)
	return names, err
}

// ReadLog reads the log in dir, and keeps the entries with an index greater than after. A torn
// tail, which a crash may leave, is ignored. Other damage is an error that names the file.
func ReadLog(fs vfs.FS, dir string, after uint64) (*Log, error) {
	names, err := segments(fs, dir)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%s has no log", dir)
	}
	r := reader{log: &Log{HardState: &raftpb.HardState{}}, after: after}
	for i, name := range names {
		path := fs.PathJoin(dir, name)
		if err := r.file(fs, path, i == len(names)-1); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	r.log.Committed = r.log.HardState.GetCommit()
	for _, index := range r.snapshots {
		if index <= r.log.Committed { // a later one may be incomplete
			r.log.Snapshot = max(r.log.Snapshot, index)
		}
	}
	return r.log, nil
}

// The types of records.
const (
	metadataRecord = 1 + iota
	entryRecord
	stateRecord
	sumRecord
	snapshotRecord
)

type reader struct {
	log   *Log
	after uint64
	sum   uint32 // of the data of all records so far
	begun bool

	snapshots []uint64
	terms     []position // the first entry of each term in the log
}

type position struct{ index, term uint64 }

// errTorn marks a record that looks partly written. In the last file it may be the end of the log; see checkEnd.
var errTorn = errors.New("the record is incomplete")

func (r *reader) file(fs vfs.FS, path string, last bool) error {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	in := bufio.NewReaderSize(f, 1<<20)
	for at := int64(0); ; {
		size, err := r.record(in, at, info.Size()-at)
		switch {
		case last && (err == io.EOF || errors.Is(err, errTorn)):
			return checkEnd(f, at, info.Size())
		case err == io.EOF: // the next file begins with the checksum of this one
			return nil
		case err != nil:
			return fmt.Errorf("the record at byte %d is damaged: %w", at, err)
		}
		at += size
	}
}

// checkEnd returns an error if the record at the offset at, which is absent or looks torn, was synced. Zeros
// do not prove a torn write, because values may have them, and damage may cause them.
func checkEnd(f io.ReaderAt, at, size int64) error {
	rest := make([]byte, size-at)
	if _, err := io.ReadFull(io.NewSectionReader(f, at, size-at), rest); err != nil {
		return err
	}
	if provesSync(rest) {
		return fmt.Errorf("the record at byte %d is damaged: the log continues after it", at)
	}
	return nil
}

// provesSync reports whether b has an entry, a HardState and another record in a row, with chained checksums. A write
// ends with its HardState, and a write with entries is synced before the next one begins. Other intact records
// prove nothing, because a power cut may keep any sectors of the last write.
func provesSync(b []byte) bool {
	var lastKind uint64
	var lastSum uint32
	ended := false // the last record has ended a write with entries
	for len(b) >= frameBytes {
		size, padding := parseFrame(b)
		if b = b[frameBytes:]; size == 0 || size%frameBytes != 0 || size > int64(len(b)) {
			continue
		}
		kind, sum, data, err := parseRecord(b[:size-padding])
		if err != nil || kind < metadataRecord || kind > snapshotRecord {
			continue
		}
		chained := crc32.Update(lastSum, castagnoli, data) == uint32(sum)
		if chained && ended {
			return true
		}
		ended = chained && lastKind == entryRecord && kind == stateRecord
		lastKind, lastSum, b = kind, uint32(sum), b[size:]
	}
	return false
}

// frameBytes is the size of the length field before each record. If the field's top bit is set, the low three
// bits of its highest byte are the number of padding bytes after the record.
const frameBytes = 8

// parseFrame decodes the length field at the beginning of b. size includes the padding.
func parseFrame(b []byte) (size, padding int64) {
	if b[7]&0x80 != 0 {
		padding = int64(b[7] & 7)
	}
	return int64(binary.LittleEndian.Uint64(b)&(1<<56-1)) + padding, padding
}

// record reads the record at the offset at, and returns its size, or io.EOF after the last record. left is the number
// of bytes from that offset to the end of the file.
func (r *reader) record(in io.Reader, at, left int64) (int64, error) {
	var frame [frameBytes]byte
	if left < frameBytes {
		return 0, io.EOF
	}
	if _, err := io.ReadFull(in, frame[:]); err != nil {
		return 0, err
	}
	if frame == [frameBytes]byte{} {
		return 0, io.EOF
	}
	size, padding := parseFrame(frame[:])
	if size > left-frameBytes {
		return 0, errTorn
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(in, b); err != nil {
		return 0, err
	}
	kind, data, err := r.verify(b[:size-padding])
	if err != nil {
		if torn(b, at+frameBytes) {
			err = errTorn
		}
		return 0, err
	}
	return frameBytes + size, r.use(kind, data)
}

// torn reports whether the record b, split at the boundaries of disk sectors, has a part that is all zeros. at is
// the offset of b in its file.
func torn(b []byte, at int64) bool {
	const sector = 512
	for n := int(sector - at%sector); len(b) > 0; n = sector {
		part := b[:min(n, len(b))]
		b = b[len(part):]
		if !slices.ContainsFunc(part, func(c byte) bool { return c != 0 }) {
			return true
		}
	}
	return false
}

// parseRecord parses the content of a record: its type, the running checksum, and its data.
func parseRecord(b []byte) (kind, sum uint64, data []byte, err error) {
	for len(b) > 0 {
		field, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return 0, 0, nil, protowire.ParseError(n)
		}
		b = b[n:]
		switch {
		case field == 1 && typ == protowire.VarintType:
			kind, n = protowire.ConsumeVarint(b)
		case field == 2 && typ == protowire.VarintType:
			sum, n = protowire.ConsumeVarint(b)
		case field == 3 && typ == protowire.BytesType:
			data, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(field, typ, b)
		}
		if n < 0 {
			return 0, 0, nil, protowire.ParseError(n)
		}
		b = b[n:]
	}
	return kind, sum, data, nil
}

// verify parses the content of a record, and compares its checksum.
func (r *reader) verify(b []byte) (kind uint64, data []byte, err error) {
	kind, sum, data, err := parseRecord(b)
	if err != nil {
		return 0, nil, err
	}
	if kind == sumRecord {
		if r.begun && uint32(sum) != r.sum {
			return 0, nil, errors.New("the checksum of the file before differs")
		}
		r.sum, r.begun = uint32(sum), true
		return kind, nil, nil
	}
	r.sum = crc32.Update(r.sum, castagnoli, data)
	if r.sum != uint32(sum) {
		return 0, nil, errors.New("the checksum differs")
	}
	return kind, data, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// use adds an intact record to the log.
func (r *reader) use(kind uint64, data []byte) error {
	switch l := r.log; kind {
	case sumRecord:
		return nil
	case metadataRecord:
		fields, err := numbers(data)
		l.MemberID, l.ClusterID = fields[1], fields[2]
		return err
	case entryRecord:
		e := &raftpb.Entry{}
		if err := proto.Unmarshal(data, e); err != nil {
			return err
		}
		return r.entry(e)
	case stateRecord:
		l.HardState = &raftpb.HardState{}
		return proto.Unmarshal(data, l.HardState)
	case snapshotRecord:
		fields, err := numbers(data)
		r.snapshot(position{index: fields[1], term: fields[2]})
		return err
	}
	return fmt.Errorf("it has the unknown type %d", kind)
}

// snapshot notes a snapshot. If the database includes it and the log has another term there, the snapshot came from a
// leader. It has replaced the later entries, although they stay in the file.
func (r *reader) snapshot(at position) {
	r.snapshots = append(r.snapshots, at.index)
	if term := r.termAt(at.index); at.index <= r.after && term != 0 && term != at.term {
		r.overwrite(at)
	}
	if at.index == r.after {
		r.log.Term = at.term
	}
}

// termAt returns the term of the last entry at or below index, or 0 if there is none.
func (r *reader) termAt(index uint64) uint64 {
	for _, first := range slices.Backward(r.terms) {
		if first.index <= index {
			return first.term
		}
	}
	return 0
}

// overwrite discards the entries at an index and above, and notes the new term of that index. The index must not leave a gap
// in r.log.Entries.
func (r *reader) overwrite(at position) {
	l := r.log
	for n := len(l.changes); n > 0 && l.changes[n-1].GetIndex() >= at.index; n-- {
		l.changes = l.changes[:n-1]
	}
	for n := len(r.terms); n > 0 && r.terms[n-1].index >= at.index; n-- {
		r.terms = r.terms[:n-1]
	}
	if r.termAt(at.index) != at.term {
		r.terms = append(r.terms, at)
	}
	switch {
	case at.index < r.after:
		l.Entries, l.Term = nil, 0
	case at.index == r.after:
		l.Entries, l.Term = nil, at.term
	default:
		l.Entries = l.Entries[:at.index-r.after-1]
	}
}

// entry adds an entry, and discards the existing entries at its index and above.
func (r *reader) entry(e *raftpb.Entry) error {
	index := e.GetIndex()
	if last := r.after + uint64(len(r.log.Entries)); index > last && index-last > 1 {
		return fmt.Errorf("entry %d follows entry %d", index, last)
	}
	r.overwrite(position{index, e.GetTerm()})
	if e.GetType() == raftpb.EntryConfChange {
		r.log.changes = append(r.log.changes, e)
	} else if writesV2Key(e.GetData()) {
		r.log.v2Keys = true
	}
	if index > r.after {
		r.log.Entries = append(r.log.Entries, e)
	}
	return nil
}

// numbers returns the varint fields 1 and 2 of a message, indexed by field number.
func numbers(b []byte) (fields [3]uint64, err error) {
	for len(b) > 0 {
		field, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return fields, protowire.ParseError(n)
		}
		b = b[n:]
		if typ == protowire.VarintType && int(field) < len(fields) {
			fields[field], n = protowire.ConsumeVarint(b)
		} else {
			n = protowire.ConsumeFieldValue(field, typ, b)
		}
		if n < 0 {
			return fields, protowire.ParseError(n)
		}
		b = b[n:]
	}
	return fields, nil
}

func ignoreAbsent(err error) error {
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	return err
}
