package main

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"etcd.alt/api/etcdserverpb"
)

// The history that resuming clients have missed: each key has the same number of changes, spread over all revisions.
const (
	watchResume = "watch-resume"

	resumedKeys    = 1000
	resumedChanges = 50
)

func resumedKey(i int) []byte { return fmt.Appendf(nil, "resumed/%08d", i%resumedKeys) }

// resumes measures the clients that come back after the restart of a member. Each has a stream of its own, and watches one key from
// the first revision on.
func (b *suite) resumes(ctx context.Context, servers []*server) row {
	write := viaGo(1, 100, func(ctx context.Context, conn *grpc.ClientConn, _, i int) error {
		return put(ctx, conn, resumedKey(i), value(i))
	})
	for _, s := range servers {
		if s.running() == nil {
			_, s.absent = write(ctx, s, 0, resumedKeys*resumedChanges)
		}
	}
	return b.row(ctx, load{
		id: watchResume, name: fmt.Sprintf("stream that resumes, %d of %d changes", resumedChanges, resumedKeys*resumedChanges),
		client: "Go 10x50", fixed: resumedKeys, run: viaGo(10, 50, resume),
	}, servers)
}

// resume opens a stream, and receives all changes of a key.
func resume(ctx context.Context, conn *grpc.ClientConn, _, i int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := watchStream(ctx, conn, nil)
	if err != nil {
		return err
	}
	create := &etcdserverpb.WatchCreateRequest{Key: resumedKey(i), StartRevision: 1}
	if err := stream.SendMsg(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return err
	}
	return receiveEvents(stream, 1, resumedChanges)
}
