package grpcproxy

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
)

// requireLeader returns a context for calls that a member refuses if it has no leader, or if its disk has stalled it.
func requireLeader(ctx context.Context) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx) // a copy
	md = metadata.Join(md)                     // not nil
	md.Set("hasleader", "true")
	return metadata.NewOutgoingContext(ctx, md)
}

// isNoLeader reports whether err is such a refusal.
func isNoLeader(err error) bool { return status.Convert(err).Message() == errs.NoLeader.Error() }

// seeksLeader reports whether another member is tried after a number of refusals in a row. Two refusals for each
// endpoint suggest that no member has a leader.
func (p *Proxy) seeksLeader(refused int) bool {
	n := len(p.endpoints())
	return n > 1 && refused < 2*n
}

const (
	authenticatePath = "/etcdserverpb.Auth/Authenticate"
	leasesPath       = "/etcdserverpb.Lease/LeaseLeases"
)

// refusalPause is the time between the attempts of a call that all members have refused, except for silent ones.
const refusalPause = 250 * time.Millisecond

// invokeLed makes a unary call with invoke. As in passing.send, a member without a leader refuses the call, and
// the next member gets it. That is limited to methods that such a member refuses before they have any effect. After too many
// refusals, the call waits at a member, or fails if its client requires a leader.
//
// A silent member may hang, or be the only way to a leader. While there is one, the attempts go on for up to patience.
func (p *Proxy) invokeLed(ctx context.Context, invoke invoker, path string, request raw) (answer raw, err error) {
	if !p.seeksLeader(0) || !quick[path] && path != authenticatePath && path != leasesPath {
		return invoke(ctx, path, request)
	}
	md, _ := metadata.FromOutgoingContext(ctx)
	led, began := withOwnTurn(requireLeader(ctx)), time.Now()
	for refused := 0; p.seeksLeader(refused); refused++ {
		if answer, err = invoke(led, path, request); !isNoLeader(err) {
			return answer, err
		}
		if refused >= len(p.endpoints()) && time.Since(began) < patience && p.silence.anySilent() && !needsLeader(md) {
			sleep(ctx, refusalPause)
			refused-- // an attempt for each member remains for the time when none is silent
		}
	}
	return invoke(ctx, path, request)
}

// needsLeader reports whether the metadata of a client requires a leader.
func needsLeader(md metadata.MD) bool { return slices.Index(md["hasleader"], "true") == 0 }
