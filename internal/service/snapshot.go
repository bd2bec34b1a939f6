package service

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/proposer"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/state"
)

const (
	// snapshotBlob is the maximum number of file bytes in one message. With its other fields, a message
	// has at most 32 KiB: for each larger one, clients with grpc-go clear a buffer of 1 MiB.
	snapshotBlob = 32<<10 - 64
	// maxSnapshots limits the snapshots that are sent at the same time; other calls wait. Each
	// pins files that the store would otherwise delete.
	maxSnapshots = 4
	// longestSnapshot is the time limit for sending a snapshot.
	longestSnapshot = 24 * time.Hour
)

// snapshot serves Maintenance.Snapshot: the state as a snapshot file.
func (s *Service) snapshot(ctx context.Context, stream *rpc.Stream) error {
	payload, err := stream.Recv()
	if err != nil {
		return err
	}
	if err := (&etcdserverpb.SnapshotRequest{}).UnmarshalVT(payload); err != nil {
		return status.Error(codes.Internal, fmt.Sprintf("grpc: error unmarshalling request: %v", err))
	}
	who := s.access.LastingCredentialOf(stream)
	select {
	case s.snapshots <- struct{}{}:
		defer func() { <-s.snapshots }()
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	case <-s.drain:
		return toStatus(errs.Stopped)
	}
	began := time.Now()
	file, err := s.c.Machine.Backup(ctx)
	if err != nil && errors.Is(err, context.Cause(ctx)) {
		return status.FromContextError(ctx.Err()).Err()
	}
	if err != nil {
		s.c.Logger.Error("failed to make a database snapshot for a client", zap.Error(err))
		return status.Error(codes.Internal, err.Error())
	}
	if err := s.mayHave(ctx, who, file); err != nil {
		return toStatus(errors.Join(err, file.Close()))
	}
	size := zap.Int64("total-bytes", file.Bytes())
	s.c.Logger.Info("sending database snapshot to client", size, zap.String("storage-version", file.Version()))
	err = sendSnapshot(stream, file)
	if closed := file.Close(); err == nil {
		err = closed
	}
	if err != nil {
		s.c.Logger.Warn("failed to send database snapshot to client", size, zap.Duration("took", time.Since(began)), zap.Error(err))
		return toStatus(err)
	}
	s.c.Logger.Info("successfully sent database snapshot to client", size, zap.Duration("took", time.Since(began)))
	return nil
}

// mayHave returns the reason why the caller may not receive file, or nil. The call may have
// waited since its access check, so mayHave repeats the check in a state at least as new as the
// file.
func (s *Service) mayHave(ctx context.Context, who access.Credential, file *state.Backup) error {
	index, _ := file.Position()
	for s.c.Machine.View().Applied < index { // the entry is about to be published
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return proposer.ContextError(ctx)
		}
	}
	by, err := s.access.Permissions(s.c.Machine.View(), who)
	if err != nil {
		return err
	}
	return by.Root()
}

func sendSnapshot(stream *rpc.Stream, file *state.Backup) error {
	w := newWatchdog(stream, longestSnapshot)
	defer w.stop()
	out := &blobs{stream: stream, left: file.Bytes(), moved: w.moved}
	out.message.Version = file.Version()
	_, err := file.WriteTo(out)
	return err
}

// blobs is a writer that sends a snapshot file in messages. The hash at the end of the file has
// a message of its own.
type blobs struct {
	stream  *rpc.Stream
	message etcdserverpb.SnapshotResponse
	left    int64 // bytes of the file, including the hash, that were not sent yet
	moved   func()
}

func (b *blobs) Write(p []byte) (int, error) {
	written := len(p)
	for len(p) > 0 {
		size := min(snapshotBlob, b.left-sha256.Size)
		if size <= 0 {
			size = b.left
		}
		n := min(len(p), int(size)-len(b.message.Blob))
		b.message.Blob, p = append(b.message.Blob, p[:n]...), p[n:]
		if len(b.message.Blob) < int(size) {
			break
		}
		b.left -= size
		b.message.RemainingBytes = uint64(max(b.left-sha256.Size, 0))
		if err := b.stream.Send(&b.message); err != nil {
			return 0, err
		}
		b.moved()
		b.message.Blob = b.message.Blob[:0]
	}
	return written, nil
}
