package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const (
	// maxFrame is the longest frame of a stream, upstream's limit.
	maxFrame = 512 << 20
	// maxEnvelope is the longest message before a snapshot, upstream's limit.
	maxEnvelope = 64 << 20
	// eager bounds the memory that is allocated for a frame before its content arrives.
	eager = 64 << 10
)

// An encoder appends the messages of one stream to a buffer. It may have state that belongs to
// the connection.
type encoder interface {
	append(buf []byte, m *raftpb.Message) ([]byte, error)
	appendHeartbeat(buf []byte) []byte
}

// A decoder reads the messages of one stream. The message is nil for a link heartbeat. It shares
// no memory with the decoder. n is the number of its bytes on the stream.
type decoder interface {
	decode() (m *raftpb.Message, n int, err error)
}

// readAll reads n bytes into buf, from its beginning. It does not trust n: each step grows buf by
// at most eager bytes or the number already read, whichever is larger.
func readAll(r io.Reader, buf []byte, n int) ([]byte, error) {
	buf = buf[:0]
	for len(buf) < n {
		have := len(buf)
		step := min(n-have, max(eager, have))
		buf = slices.Grow(buf, step)[:have+step]
		if k, err := io.ReadFull(r, buf[have:]); err != nil {
			return buf[:have+k], unfinished(err)
		}
	}
	return buf, nil
}

// unfinished converts io.EOF in the middle of a frame to io.ErrUnexpectedEOF.
func unfinished(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

func readLength(r io.Reader, limit uint64) (int, error) {
	var b [8]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, err
	}
	return checkLength(binary.BigEndian.Uint64(b[:]), limit)
}

func checkLength(n, limit uint64) (int, error) {
	if n > limit {
		return 0, fmt.Errorf("peer: a length of %d bytes is beyond the limit of %d", n, limit)
	}
	return int(n), nil
}

// appendFrame appends the length of a message, and the message.
func appendFrame(buf []byte, m *raftpb.Message) ([]byte, error) {
	at := len(buf)
	buf = append(buf, 0, 0, 0, 0, 0, 0, 0, 0)
	buf, err := proto.MarshalOptions{}.MarshalAppend(buf, m)
	if err != nil {
		return buf[:at], fmt.Errorf("peer: encode a message: %w", err)
	}
	binary.BigEndian.PutUint64(buf[at:], uint64(len(buf)-at-8))
	return buf, nil
}

// large is the size above which a message's fields are counted before it is decoded.
const large = 1 << 20

// plausible refuses a large message with many small parts. After decoding, each part would use
// fifty times its bytes.
func plausible(b []byte) error {
	fields, metadata := 0, 0
	inSnapshot := func(number protowire.Number, value []byte) error {
		if number == metadataField {
			metadata += len(value) // the decoder merges repeated fields
		}
		if metadata > large {
			return fmt.Errorf("has snapshot metadata of more than %d bytes", large)
		}
		return nil
	}
	return eachField(b, func(number protowire.Number, value []byte) error {
		if fields > maxEntries {
			return fmt.Errorf("more than %d entries", maxEntries)
		}
		fields++
		switch number {
		case responsesField:
			return errors.New("has responses, which are for a member's own storage")
		case snapshotField:
			return eachField(value, inSnapshot)
		}
		return nil
	})
}

// Numbers of the fields that contain further messages or lists.
const (
	snapshotField  = 9  // Message.snapshot
	responsesField = 14 // Message.responses
	metadataField  = 2  // Snapshot.metadata
)

// eachField calls visit for the fields of an encoded message, and stops at the first error. value is nil unless the field has a length.
func eachField(b []byte, visit func(number protowire.Number, value []byte) error) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		k := protowire.ConsumeFieldValue(number, kind, b[n:])
		if k < 0 {
			return protowire.ParseError(k)
		}
		var value []byte
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(b[n:])
		}
		if err := visit(number, value); err != nil {
			return err
		}
		b = b[n+k:]
	}
	return nil
}

// parse decodes a message. The result does not alias b.
func parse(b []byte) (*raftpb.Message, error) {
	if len(b) > large {
		if err := plausible(b); err != nil {
			return nil, fmt.Errorf("peer: decode a message: %w", err)
		}
	}
	m := &raftpb.Message{}
	if err := proto.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("peer: decode a message: %w", err)
	}
	return m, nil
}

// appendEnvelope appends the message that precedes the bytes of a snapshot.
func appendEnvelope(buf []byte, m *raftpb.Message) ([]byte, error) { return appendFrame(buf, m) }

// readEnvelope reads the message that precedes the bytes of a snapshot.
func readEnvelope(r io.Reader) (*raftpb.Message, int, error) {
	n, err := readLength(r, maxEnvelope)
	if err != nil {
		return nil, 0, unfinished(err)
	}
	b, err := readAll(r, nil, n)
	if err != nil {
		return nil, 0, err
	}
	m, err := parse(b)
	return m, 8 + n, err
}
