package archive

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const (
	format      = "etcd-archive-1 "
	recordFrame = 8
	timeBytes   = 8
	// maxRecord limits the allocation that a damaged length field can cause.
	maxRecord = 1 << 30
	// readBytes is the size of the read buffer. It is small because often only the first line of a
	// file is needed.
	readBytes = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamagedHeader is returned for a first line that is invalid, and names no later version of the format.
var errDamagedHeader = errors.New("its first line is damaged")

// Settings has the settings that influence the result of entries. They must be the same when the
// entries are applied again.
type Settings struct {
	MaxLearners int   `json:"max-learners"`
	MinTTL      int64 `json:"min-ttl"`
}

// header is the first line of a file of entries.
type header struct {
	Settings
	// AfterGap means that entries are missing before the first one.
	AfterGap bool `json:"after-gap,omitempty"`
	// LateTo is the index of the last late entry, or 0. A late entry was in the member's log at startup, so
	// it may have been applied before the restart. Its recorded time is only an upper bound.
	LateTo uint64 `json:"late-to,omitempty"`
	// SetBackFrom is the time of the entry before the first one, if the clock was set back between them. Otherwise it is zero.
	SetBackFrom time.Time `json:"set-back-from,omitzero"`
}

func (h header) line() ([]byte, error) {
	text, err := json.Marshal(h)
	return append(append([]byte(format), text...), '\n'), err
}

// record is an entry, and the time at which it was applied. For the exception, see header.LateTo.
type record struct {
	at    time.Time
	entry *raftpb.Entry
}

// size returns the number of bytes that append adds.
func (r record) size() int { return recordFrame + timeBytes + proto.Size(r.entry) }

func (r record) append(b []byte) ([]byte, error) {
	begin := len(b)
	b = append(b, make([]byte, recordFrame)...)
	b = binary.LittleEndian.AppendUint64(b, uint64(r.at.UnixNano()))
	b, err := proto.MarshalOptions{}.MarshalAppend(b, r.entry)
	if err != nil {
		return nil, err
	}
	payload := b[begin+recordFrame:]
	binary.LittleEndian.PutUint32(b[begin:], uint32(len(payload)))
	binary.LittleEndian.PutUint32(b[begin+4:], crc32.Checksum(payload, castagnoli))
	return b, nil
}

// segmentReader reads a file of entries.
type segmentReader struct {
	header
	path string
	file vfs.File
	in   *bufio.Reader
	left int64
	// unread is the number of bytes after the last whole record. It is valid once next has returned
	// io.EOF.
	unread int64
	// empty is true if the file ends before its first line is complete.
	empty bool
}

func openSegment(fs vfs.FS, path string) (*segmentReader, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	r := &segmentReader{path: path, file: f, in: bufio.NewReaderSize(f, readBytes)}
	if err := r.begin(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return r, nil
}

func (r *segmentReader) begin() error {
	info, err := r.file.Stat()
	if err != nil {
		return err
	}
	line, err := r.in.ReadSlice('\n')
	r.left = info.Size() - int64(len(line))
	if err == io.EOF {
		r.empty = true
		return nil
	}
	if err != nil && err != bufio.ErrBufferFull {
		return err
	}
	text, ok := strings.CutPrefix(string(line), format)
	if err == nil && ok && json.Unmarshal([]byte(text), &r.header) == nil {
		return nil
	}
	var version uint
	if _, err := fmt.Sscanf(string(line), "etcd-archive-%d", &version); err == nil && version > 1 {
		return fmt.Errorf("it has version %d of the format: use a program that reads it, or move the file away", version)
	}
	return errDamagedHeader
}

// next returns the next record, or io.EOF after the last intact one.
func (r *segmentReader) next() (record, error) {
	var frame [recordFrame]byte
	if r.unread = r.left; r.left < recordFrame {
		return record{}, io.EOF
	}
	if _, err := io.ReadFull(r.in, frame[:]); err != nil {
		return record{}, err
	}
	length := int64(binary.LittleEndian.Uint32(frame[:]))
	if r.left -= recordFrame; length > min(r.left, maxRecord) || length < timeBytes {
		return record{}, io.EOF
	}
	b := make([]byte, length)
	if _, err := io.ReadFull(r.in, b); err != nil {
		return record{}, err
	}
	r.left -= length
	if crc32.Checksum(b, castagnoli) != binary.LittleEndian.Uint32(frame[4:]) {
		return record{}, io.EOF
	}
	e := &raftpb.Entry{}
	if err := proto.Unmarshal(b[timeBytes:], e); err != nil {
		return record{}, fmt.Errorf("%s: %w", r.path, err)
	}
	return record{time.Unix(0, int64(binary.LittleEndian.Uint64(b))), e}, nil
}

// tail reads to the end, and returns the records that may belong to the last write.
func (r *segmentReader) tail() (records []record, err error) {
	var begins []int64 // of the records, in bytes before the end of the file
	for {
		begin := r.left
		got, err := r.next()
		if err == io.EOF { // the member's log still has the entries that a crash has cut off
			return records, nil
		}
		if err != nil {
			return nil, err
		}
		records, begins = append(records, got), append(begins, begin)
		for len(records) > 1 && begins[0]-r.left > batchBytes {
			records, begins = records[1:], begins[1:]
		}
	}
}

func (r *segmentReader) close() error { return r.file.Close() }
