package grpcproxy

import (
	"context"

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
