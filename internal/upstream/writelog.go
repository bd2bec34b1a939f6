package upstream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"etcd.alt/internal/member"
)

// WriteLog writes a log in upstream's format into an empty directory. The log has the entries and
// the HardState of l. The parameter at describes the snapshot after which the log begins; its
// ConfState is written only if it is set.
func WriteLog(fs vfs.FS, dir string, l *Log, at *raftpb.SnapshotMetadata) error {
	return StreamLog(fs, dir, l, at, func(add func(*raftpb.Entry) error) error {
		for _, e := range l.Entries {
			if err := add(e); err != nil {
				return err
			}
		}
		return nil
	})
}

// EntrySource calls add for each entry of a log, in order. It stops at the first error of add, and returns it.
type EntrySource func(add func(*raftpb.Entry) error) error

// StreamLog is like WriteLog, but takes the entries from a source instead of l, and holds few of them in memory.
// The file has a temporary name until it is complete, because a part of it would look like a log with a torn end.
func StreamLog(fs vfs.FS, dir string, l *Log, at *raftpb.SnapshotMetadata, entries EntrySource) error {
	unfinished := fs.PathJoin(dir, "unfinished.tmp")
	f, err := fs.Create(unfinished, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err = writeRecords(f, l, at, entries); err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(unfinished, fs.PathJoin(dir, "0000000000000000-0000000000000000.wal")); err != nil {
		return err
	}
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// writeBytes is the size at which buffered records are written.
const writeBytes = 1 << 20

// writeRecords writes the content of the file of StreamLog.
func writeRecords(to io.Writer, l *Log, at *raftpb.SnapshotMetadata, entries EntrySource) error {
	w := writer{}
	w.record(sumRecord, nil)
	w.record(metadataRecord, appendNumbers(nil, l.MemberID, l.ClusterID))
	w.record(snapshotRecord, appendNumbers(nil, 0, 0)) // every log begins with an empty snapshot record
	if at.GetIndex() > 0 {
		snapshot := appendNumbers(nil, at.GetIndex(), at.GetTerm())
		if at.ConfState != nil {
			conf, err := proto.Marshal(at.ConfState)
			if err != nil {
				return err
			}
			snapshot = protowire.AppendBytes(protowire.AppendTag(snapshot, 3, protowire.BytesType), conf)
		}
		w.record(snapshotRecord, snapshot)
	}
	err := entries(func(e *raftpb.Entry) error {
		if err := w.message(entryRecord, e); err != nil || len(w.b) < writeBytes {
			return err
		}
		return w.flush(to)
	})
	if err != nil {
		return err
	}
	if err := w.message(stateRecord, l.HardState); err != nil {
		return err
	}
	return w.flush(to)
}

// WriteSnapshot writes a snapshot file in upstream's format into dir. The file holds the members;
// the keys are in the database.
func WriteSnapshot(fs vfs.FS, dir string, members *member.View, at *raftpb.SnapshotMetadata) error {
	tree, err := Members(members)
	if err != nil {
		return err
	}
	data, err := proto.Marshal(&raftpb.Snapshot{Data: tree, Metadata: at})
	if err != nil {
		return err
	}
	b := protowire.AppendTag(nil, 1, protowire.VarintType)
	b = protowire.AppendVarint(b, uint64(crc32.Checksum(data, castagnoli)))
	b = protowire.AppendTag(b, 2, protowire.BytesType)
	b = protowire.AppendBytes(b, data)
	return writeFile(fs, fs.PathJoin(dir, fmt.Sprintf("%016x-%016x.snap", at.GetTerm(), at.GetIndex())), b)
}

// writer makes the content of the first file of a log.
type writer struct {
	b   []byte
	sum uint32
}

func (w *writer) flush(to io.Writer) error {
	_, err := to.Write(w.b)
	w.b = w.b[:0]
	return err
}

func (w *writer) message(kind uint64, m proto.Message) error {
	data, err := proto.Marshal(m)
	if err == nil {
		w.record(kind, data)
	}
	return err
}

func (w *writer) record(kind uint64, data []byte) {
	w.sum = crc32.Update(w.sum, castagnoli, data)
	r := appendNumbers(nil, kind, uint64(w.sum))
	if data != nil {
		r = protowire.AppendTag(r, 3, protowire.BytesType)
		r = protowire.AppendBytes(r, data)
	}
	length, padding := uint64(len(r)), (frameBytes-len(r)%frameBytes)%frameBytes
	if padding > 0 {
		length |= uint64(0x80|padding) << 56
	}
	w.b = binary.LittleEndian.AppendUint64(w.b, length)
	w.b = append(append(w.b, r...), make([]byte, padding)...)
}

// appendNumbers appends two numbers as the fields 1 and 2.
func appendNumbers(b []byte, one, two uint64) []byte {
	b = protowire.AppendVarint(protowire.AppendTag(b, 1, protowire.VarintType), one)
	return protowire.AppendVarint(protowire.AppendTag(b, 2, protowire.VarintType), two)
}

func writeFile(fs vfs.FS, path string, content []byte) error {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
