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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// policy is the name of the load balancing policy for members. It is round_robin with the picker of this file.
const policy = "etcd_alt_in_turn"

func init() { balancer.Register(policyBuilder{}) }

// turnKey is the context key of an *atomic.Uint64 with the turn of the last attempt, or 0 before the first one.
type turnKey struct{}

// withOwnTurn returns a context for the attempts of one call. The picker begins each search behind the member of
// the previous attempt, even if other calls advance the balancer meanwhile.
func withOwnTurn(ctx context.Context) context.Context {
	if ctx.Value(turnKey{}) != nil {
		return ctx
	}
	return context.WithValue(ctx, turnKey{}, new(atomic.Uint64))
}

// choice has the wishes of a call for its member. The picker uses it on the goroutine of the call.
type choice struct {
	only      string                   // if set, the call fails unless this member is connected
	preferred func(member string) bool // nil for all members
	picked    string                   // set by the picker, unless only is set
}

// avoids reports whether a member is not preferred. c may be nil.
func (c *choice) avoids(member string) bool {
	return c != nil && c.preferred != nil && !c.preferred(member)
}

// choiceKey is the context key of a *choice.
type choiceKey struct{}

func withChoice(ctx context.Context, c *choice) context.Context {
	return context.WithValue(ctx, choiceKey{}, c)
}

// silenceKey is the key of the proxy's *silence in the attributes of each endpoint.
type silenceKey struct{}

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
			return cmp.Compare(addressOf(a), addressOf(b))
		})
		p.silence = p.ready[0].Endpoint.Attributes.Value(silenceKey{}).(*silence)
		p.turn.Store(uint64(rand.Uint32()))
		s.Picker = p
	}
	c.ClientConn.UpdateState(s)
}

// picker chooses the connected members in turn. It skips the silent ones, and then those that the call does not prefer, as long
// as others remain.
type picker struct {
	ready   []endpointsharding.ChildState
	silence *silence
	turn    atomic.Uint64
}

func addressOf(child endpointsharding.ChildState) string { return child.Endpoint.Addresses[0].Addr }

// Pick implements balancer.Picker.
func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	c, _ := info.Ctx.Value(choiceKey{}).(*choice)
	if c != nil && c.only != "" {
		i := slices.IndexFunc(p.ready, func(child endpointsharding.ChildState) bool { return addressOf(child) == c.only })
		if i < 0 {
			return balancer.PickResult{}, status.Error(codes.Unavailable, "the member is not connected")
		}
		return p.ready[i].State.Picker.Pick(info)
	}
	child := p.at(p.nextTurn(info.Ctx, c))
	if c != nil {
		c.picked = addressOf(child)
	}
	result, err := child.State.Picker.Pick(info)
	if err == nil && len(p.ready) > 1 {
		answered := p.silence.expect(addressOf(child))
		result.Done = func(d balancer.DoneInfo) { // the children of round_robin set no Done
			if d.BytesReceived {
				answered()
			}
		}
	}
	return result, err
}

func (p *picker) at(turn uint64) endpointsharding.ChildState {
	return p.ready[turn%uint64(len(p.ready))]
}

// nextTurn returns the turn of the member for a call.
func (p *picker) nextTurn(ctx context.Context, c *choice) uint64 {
	own, _ := ctx.Value(turnKey{}).(*atomic.Uint64)
	if own != nil && own.Load() != 0 {
		own.Store(p.bestFrom(own.Load()+1, c))
		return own.Load()
	}
	first := p.turn.Add(1)
	turn := p.bestFrom(first, c)
	p.turn.Add(turn - first) // otherwise one member would get all calls of a skipped one
	if own != nil {
		own.Store(turn)
	}
	return turn
}

// bestFrom returns the next turn of a member that suits a call best, beginning with first.
func (p *picker) bestFrom(first uint64, c *choice) (best uint64) {
	const isAvoided, isSilent, none = 1, 2, 4
	fewest := none
	for turn := first; turn < first+uint64(len(p.ready)) && fewest > 0; turn++ {
		member, flaws := addressOf(p.at(turn)), 0
		if c.avoids(member) {
			flaws += isAvoided
		}
		if p.silence.isSilent(member) {
			flaws += isSilent
		}
		if flaws < fewest {
			best, fewest = turn, flaws
		}
	}
	return best
}
