package grpcproxy

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/endpointsharding"
	"google.golang.org/grpc/balancer/roundrobin"
	"google.golang.org/grpc/connectivity"
)

// policy is the name of the load balancing policy for members. It is round_robin with support for withOwnTurn.
const policy = "etcd_alt_in_turn"

func init() { balancer.Register(policyBuilder{}) }

// turnKey is the context key of an *atomic.Uint64 with the turn of the last attempt, or 0 before the first one.
type turnKey struct{}

// withOwnTurn returns a context for the attempts of one call. Each attempt goes to the connected member after that of
// the previous attempt, even if other calls advance the balancer meanwhile.
func withOwnTurn(ctx context.Context) context.Context {
	if ctx.Value(turnKey{}) != nil {
		return ctx
	}
	return context.WithValue(ctx, turnKey{}, new(atomic.Uint64))
}

// policyBuilder implements balancer.Builder.
type policyBuilder struct{}

// Name implements balancer.Builder.
func (policyBuilder) Name() string { return policy }

// Build implements balancer.Builder.
func (policyBuilder) Build(conn balancer.ClientConn, o balancer.BuildOptions) balancer.Balancer {
	return balancer.Get(roundrobin.Name).Build(policyConn{conn}, o)
}

// policyConn replaces the picker of round_robin while a member is connected.
type policyConn struct{ balancer.ClientConn }

// UpdateState implements balancer.ClientConn.
func (c policyConn) UpdateState(s balancer.State) {
	p := &picker{}
	for _, child := range endpointsharding.ChildStatesFromPicker(s.Picker) {
		if child.State.ConnectivityState == connectivity.Ready {
			p.ready = append(p.ready, child)
		}
	}
	if len(p.ready) > 0 {
		// The next picker must have the same order, because it may get the next attempt of a call.
		slices.SortFunc(p.ready, func(a, b endpointsharding.ChildState) int {
			return cmp.Compare(a.Endpoint.Addresses[0].Addr, b.Endpoint.Addresses[0].Addr)
		})
		p.turn.Store(uint64(rand.Uint32()))
		s.Picker = p
	}
	c.ClientConn.UpdateState(s)
}

// picker chooses the connected members in turn.
type picker struct {
	ready []endpointsharding.ChildState
	turn  atomic.Uint64
}

// Pick implements balancer.Picker.
func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	turn := p.turn.Add(1)
	if own, ok := info.Ctx.Value(turnKey{}).(*atomic.Uint64); ok && !own.CompareAndSwap(0, turn) {
		turn = own.Add(1)
	}
	return p.ready[turn%uint64(len(p.ready))].State.Picker.Pick(info)
}
