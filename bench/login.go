package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// loginBatch describes a batch of concurrent logins. A sample sends the batch repeats times and takes the median
// time.
type loginBatch struct {
	id      string
	logins  int
	repeats int
}

var loginBatches = []loginBatch{{"login-1", 1, 15}, {"login-40", 40, 3}, {"login-400", 400, 1}}

// ratioID returns the ID of the figure with the ratio of this program's time to the
// peer's.
func (l loginBatch) ratioID() string { return l.id + "-ratio" }

// logins measures logins at both servers, and the effect of a flood of refused logins on
// this program.
func (b *suite) logins(ctx context.Context) (results, error) {
	res := results{Figures: b.loginBatches(ctx)}
	flood, err := b.loginFlood(ctx)
	for _, f := range flood {
		if f.Server = ourName; err != nil {
			f.Values, f.Why = nil, err.Error()
		}
		res.Figures = append(res.Figures, f)
	}
	for _, f := range res.Figures {
		b.note(f)
	}
	return res, ctx.Err()
}

// loginBatches returns the times of all batches at both servers, and their ratios. The
// servers take turns.
func (b *suite) loginBatches(ctx context.Context) []figure {
	servers, err := b.open(ctx, b.ours, b.peer)
	defer func() { closeAll(servers) }()
	for _, s := range servers {
		if err == nil && s.running() == nil {
			_, s.absent = logInFirst(ctx, s)
		}
		if err == nil {
			err = s.running()
		}
	}
	var all []figure
	for _, l := range loginBatches {
		name := fmt.Sprintf("time of %d logins at once", l.logins)
		ours, theirs := figure{ID: l.id, Name: name, Unit: "s", Server: ourName}, figure{ID: l.id, Name: name, Unit: "s", Server: b.peer.Name}
		ratio := figure{ID: l.ratioID(), Name: name + ", over the peer's", Unit: "x", Server: ourName}
		for range b.turns {
			var took [2]time.Duration
			for i, s := range servers {
				if err == nil {
					b.quiet(ctx)
					if took[i], err = l.run(ctx, s); err != nil {
						err = fmt.Errorf("%s: %w", s.Name, err)
					}
				}
			}
			if err != nil {
				break
			}
			ours.Values, theirs.Values = append(ours.Values, took[0].Seconds()), append(theirs.Values, took[1].Seconds())
			ratio.Values = append(ratio.Values, took[0].Seconds()/took[1].Seconds())
		}
		for _, f := range []figure{ours, theirs, ratio} {
			if err != nil {
				f.Values, f.Why = nil, err.Error()
			}
			all = append(all, f)
		}
	}
	return all
}

// run returns the median time until all logins of a batch have succeeded.
func (l loginBatch) run(ctx context.Context, s *server) (time.Duration, error) {
	d, err := dial(s.addr, min(l.logins, conns), (l.logins+conns-1)/conns)
	if err != nil {
		return 0, err
	}
	defer d.close()
	for _, conn := range d.conns {
		conn.Connect()
		for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
			if !conn.WaitForStateChange(ctx, state) {
				return 0, ctx.Err()
			}
		}
	}
	var took []time.Duration
	for range l.repeats {
		x, err := d.run(ctx, 0, l.logins, func(ctx context.Context, conn *grpc.ClientConn, _, _ int) error {
			token, err := authenticate(ctx, conn, "root", rootPassword)
			for status.Code(err) == codes.Unavailable && ctx.Err() == nil { // as clients do when a login has timed out
				token, err = authenticate(ctx, conn, "root", rootPassword)
			}
			if err == nil && token == "" {
				err = errors.New("a login has no token")
			}
			return err
		})
		if err != nil {
			return 0, err
		}
		took = append(took, x.Wall)
	}
	_, median, _ := latencies(took)
	return median, nil
}
