package client

import (
	"math/rand/v2"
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
	one := p.choose(r)
	if one.conn == nil {
		return balancer.PickResult{}, balancer.ErrNoSubConnAvailable // the call waits until there is another picker
	}
	if r != nil {
		r.taken.Store(one.health)
	}
	return balancer.PickResult{SubConn: one.conn}, nil
}

// choose returns the next connection to a healthy endpoint, or to a doubtful one if none is healthy.
// If the route is pinned to an endpoint that is not connected, it returns the zero choice.
func (p *picker) choose(r *route) (second choice) {
	first := p.turn.Add(1)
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
