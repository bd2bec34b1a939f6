package resolver

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/resolver"

	"etcd.alt/client/naming/endpoints"
)

// recorder keeps the addresses of each state.
type recorder struct {
	resolver.ClientConn
	states []string
}

func (r *recorder) UpdateState(s resolver.State) error {
	addresses := ""
	for _, a := range s.Addresses {
		addresses += a.Addr
	}
	r.states = append(r.states, addresses)
	return nil
}

func TestFollower_ReportsOnlyChangesOfAddresses(t *testing.T) {
	add := func(key, address string) *endpoints.Update {
		return &endpoints.Update{Op: endpoints.Add, Key: key, Endpoint: endpoints.Endpoint{Addr: address}}
	}
	updates := make(chan []*endpoints.Update, 10)
	updates <- nil
	updates <- []*endpoints.Update{add("1", "a")}
	updates <- []*endpoints.Update{add("1", "a")}
	updates <- []*endpoints.Update{add("2", "b"), add("1", "a")}
	updates <- []*endpoints.Update{add("1", "c")}
	updates <- []*endpoints.Update{{Op: endpoints.Delete, Key: "3"}}
	updates <- []*endpoints.Update{{Op: endpoints.Delete, Key: "2"}}
	close(updates)
	conn := &recorder{}
	(&follower{conn: conn}).report(updates)
	require.Equal(t, []string{"", "a", "ab", "bc", "c"}, conn.states)
}
