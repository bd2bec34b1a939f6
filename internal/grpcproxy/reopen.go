package grpcproxy

import (
	"context"
	"errors"
	"io"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
)

// The backoff between two attempts to open a watch stream doubles from firstPause up to lastPause.
const firstPause, lastPause = 25 * time.Millisecond, time.Second

// recovered is how long a stream must last to end a series of refusals. A stream to a silent member times out earlier.
const recovered = mostPatience + lastPause

// reopener decides whether and when the watches of a failed stream continue on a new one.
type reopener struct {
	g        *group
	creation *answerLimit // chooses the member of each stream
	opened   time.Time    // when the present stream was opened
	pause    time.Duration
	refused  int // number of refusals in a row; only for clients that require a leader
	// leaderless is set if the last stream found no leader, and the backoff has reached lastPause.
	leaderless bool
}

func (g *group) newReopener(creation *answerLimit) *reopener {
	return &reopener{g: g, creation: creation, opened: time.Now(), pause: firstPause}
}

// retry is called with the error of each stream. It returns nil when the next stream is due, or when ctx ends. If the
// watches must end, it returns the error for their clients.
func (r *reopener) retry(ctx context.Context, err error) error {
	if !errors.Is(err, io.EOF) && status.Code(err) != codes.Unavailable {
		return err
	}
	lived := time.Since(r.opened)
	defer func() { r.opened = time.Now() }()
	if lived > recovered {
		r.refused = 0
	}
	if isNoLeader(err) {
		r.creation.refused()
	}
	// A client that requires a leader is told of a refusal unless another member takes over.
	if r.g.from.identity.needsLeader && (isNoLeader(err) || r.refused > 0) {
		if r.refused++; isNoLeader(err) && r.g.p.seeksLeader(r.refused) {
			return nil
		}
		return status.Error(errs.Status(errs.NoLeader))
	}
	r.g.p.logger.Debug("resuming watches after an error", zap.Error(err))
	if lived > lastPause {
		r.pause = firstPause
	}
	r.leaderless = isNoLeader(err) && r.pause == lastPause
	sleep(ctx, r.pause)
	r.pause = min(2*r.pause, lastPause)
	return nil
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
