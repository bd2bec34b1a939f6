package client

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/base"
	"google.golang.org/grpc/resolver"
)

// policy is the name of the load balancing policy of clients: calls go to the connected endpoints in
// turn, and to doubtful ones only if there are no others.
const policy = "etcd_alt_prefer_healthy"

func init() { balancer.Register(base.NewBalancerBuilder(policy, pickers{}, base.Config{})) }

// healthKey is the key of an address's health among its attributes.
type healthKey struct{}

func withHealth(a resolver.Address, h *health) resolver.Address {
	a.Attributes = attributes.New(healthKey{}, h)
	return a
}

// routeKey is the key of a call's route in its context.
type routeKey struct{}

// route has the endpoint that a call is pinned to, and the endpoint that the picker chose.
type route struct {
	only  *health // nil for any
	taken atomic.Pointer[health]
}

// turnKey is the context key of an *atomic.Pointer[health] with the endpoint of a call's previous attempt.
type turnKey struct{}

// withOwnTurn returns a context for the attempts of one call. Each attempt goes to the endpoint after that of the
// previous attempt, even if other calls advance the balancer meanwhile.
func withOwnTurn(ctx context.Context) context.Context {
	return context.WithValue(ctx, turnKey{}, new(atomic.Pointer[health]))
}

type pickers struct{}

// Build implements base.PickerBuilder.
func (pickers) Build(info base.PickerBuildInfo) balancer.Picker {
	if len(info.ReadySCs) == 0 {
		return base.NewErrPicker(balancer.ErrNoSubConnAvailable)
	}
	p := &picker{}
	for conn, about := range info.ReadySCs {
		if h, ok := about.Address.Attributes.Value(healthKey{}).(*health); ok { // all addresses of a directory have it
			p.all = append(p.all, choice{conn, h})
		}
	}
	p.turn.Store(rand.Uint32())
	return p
}

// picker chooses the connection of each call.
type picker struct {
	all  []choice
	turn atomic.Uint32
}

type choice struct {
	conn balancer.SubConn
	*health
}

// Pick implements balancer.Picker.
func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	r, _ := info.Ctx.Value(routeKey{}).(*route)
	previous, _ := info.Ctx.Value(turnKey{}).(*atomic.Pointer[health])
	one := p.choose(r, p.next(previous))
	if one.conn == nil {
		return balancer.PickResult{}, balancer.ErrNoSubConnAvailable // the call waits until there is another picker
	}
	if r != nil {
		r.taken.Store(one.health)
	}
	if previous != nil && (r == nil || r.only == nil) { // a check of a member is not an attempt
		previous.Store(one.health)
	}
	return balancer.PickResult{SubConn: one.conn}, nil
}

// next returns the turn after that of the previous endpoint, if it is connected. Otherwise it advances the shared turn.
func (p *picker) next(previous *atomic.Pointer[health]) uint32 {
	if previous != nil {
		h := previous.Load()
		if i := slices.IndexFunc(p.all, func(one choice) bool { return one.health == h }); i >= 0 {
			return uint32(i) + 1
		}
	}
	return p.turn.Add(1)
}

// choose returns the next connection to a healthy endpoint, or to a doubtful one if none is healthy. The search begins at first.
// If the route is pinned to an endpoint that is not connected, it returns the zero choice.
func (p *picker) choose(r *route, first uint32) (second choice) {
	for i := range uint32(len(p.all)) {
		one := p.all[(first+i)%uint32(len(p.all))]
		switch {
		case r != nil && r.only != nil:
			if one.health == r.only {
				return one
			}
		case !one.doubtful.Load():
			return one
		case second.conn == nil:
			second = one
		}
	}
	return second
}
