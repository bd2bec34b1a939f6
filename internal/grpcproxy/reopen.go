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

// reopener decides whether and when the watches of a failed stream continue on a new one.
type reopener struct {
	g        *group
	creation *answerLimit // chooses the member of each stream
	opened   time.Time    // when the present stream was opened
	pause    time.Duration
	refused  int // number of failed streams since a refusal, that one included; only for clients that require a leader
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
	if r.creation.heard && lived > lastPause {
		r.refused = 0
	}
	seeks := r.g.from.identity.needsLeader && (isNoLeader(err) || r.refused > 0)
	if seeks || isNoLeader(err) {
		r.creation.avoid()
	}
	if seeks { // the client is told of the refusal unless another member takes over soon
		if r.refused++; errors.Is(err, errHangs) || !r.g.p.seeksLeader(r.refused) {
			return status.Error(errs.Status(errs.NoLeader))
		}
		return nil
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
