package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"

	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
)

// Snapshot is the data of a member as a file. The last 32 bytes of the file are the SHA-256 of the
// preceding bytes. It implements io.ReadCloser, and must be used by one goroutine at a time. Read
// returns io.EOF only if the file is complete and has the right hash.
type Snapshot struct {
	// Version is the version of the data. It is empty if the member does not send it.
	Version string
	// Size is the size of the file in bytes.
	Size int64

	c      *Client
	cancel context.CancelFunc
	stream grpc.ClientStream
	part   []byte // received and not read yet
	err    error

	sum    hash.Hash // of all received bytes except tail
	tail   []byte    // the last received bytes, at most 32
	length int64
}

// Snapshot begins to read the data of one of the endpoints. The call ends with ctx. The caller
// closes the Snapshot.
func (c *Client) Snapshot(ctx context.Context) (*Snapshot, error) {
	ctx, cancel := context.WithCancel(ctx)
	stream, first, err := openStream[etcdserverpb.SnapshotResponse](ctx, c, methodSnapshot, &etcdserverpb.SnapshotRequest{})
	if err != nil {
		cancel()
		if errors.Is(err, io.EOF) {
			return nil, errors.New("client: the snapshot is empty")
		}
		return nil, err
	}
	s := &Snapshot{
		Version: first.Version, Size: int64(first.RemainingBytes) + int64(len(first.Blob)) + sha256.Size,
		c: c, cancel: cancel, stream: stream, sum: sha256.New(),
	}
	s.take(first.Blob)
	return s, nil
}

// Read implements io.Reader.
func (s *Snapshot) Read(p []byte) (int, error) {
	for len(s.part) == 0 && s.err == nil {
		s.receive()
	}
	if len(s.part) == 0 {
		return 0, s.err
	}
	n := copy(p, s.part)
	s.part = s.part[n:]
	return n, nil
}

// Close ends the call. It may be called more than once.
func (s *Snapshot) Close() error {
	s.cancel()
	return nil
}

func (s *Snapshot) receive() {
	part, err := receive[etcdserverpb.SnapshotResponse](s.stream.Context(), s.stream)
	switch {
	case err == nil:
		s.take(part.Blob)
	case errors.Is(err, io.EOF):
		s.err = s.check()
	case s.c.endedByClose(err):
		s.err = ErrClosed
	default:
		s.err = err
	}
}

// take hashes a received part and makes it available to Read. It holds back the last 32 bytes from
// the hash, because they are the checksum if the stream ends here.
func (s *Snapshot) take(blob []byte) {
	s.part = blob
	s.length += int64(len(blob))
	s.tail = append(s.tail, blob...)
	if extra := len(s.tail) - sha256.Size; extra > 0 {
		s.sum.Write(s.tail[:extra])
		s.tail = append(s.tail[:0], s.tail[extra:]...)
	}
}

// check returns io.EOF if the hash is right, and otherwise an error.
func (s *Snapshot) check() error {
	if !bytes.Equal(s.sum.Sum(nil), s.tail) {
		return fmt.Errorf("client: the snapshot is damaged or cut short: its last 32 of %d bytes are not the hash of the others", s.length)
	}
	return io.EOF
}
