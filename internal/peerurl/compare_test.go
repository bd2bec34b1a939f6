package peerurl

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func lookupIn(hosts map[string]string) LookupIP {
	return func(ctx context.Context, _, host string) ([]netip.Addr, error) {
		if ip, ok := hosts[host]; ok {
			return []netip.Addr{netip.MustParseAddr(ip)}, nil
		}
		return nil, errors.New("no such host")
	}
}

func TestComparer_EqualIfHostsHaveTheSameAddress(t *testing.T) {
	p := NewComparer(lookupIn(map[string]string{"a.example": "10.0.0.1", "b.example": "10.0.0.2", "six.example": "::1", "localhost": "127.0.0.1"}))
	for _, tc := range []struct {
		a, b string
		want int
	}{
		{"http://[::1]:2380", "http://[0:0:0:0:0:0:0:1]:2380", 0},
		{"http://a.example:2380", "http://10.0.0.1:2380", 0},
		{"http://a.example:2380", "http://[::ffff:10.0.0.1]:2380", 0},
		{"http://six.example:2380", "http://[::1]:2380", 0},
		{"http://a.example:2380", "http://b.example:2380", -1},
		{"http://a.example:2380", "http://10.0.0.1:2381", -1},
		{"http://a.example:2380", "https://10.0.0.1:2380", -1},
		{"http://localhost:2380", "http://127.0.0.1:2380", -1},
		{"http://localhost:2380", "http://localhost:2380", 0},
	} {
		for _, pair := range [][2]string{{tc.a, tc.b}, {tc.b, tc.a}} {
			got, err := p.Find(t.Context(), [][]string{{pair[0]}}, []string{pair[1]})
			require.NoError(t, err)
			require.Equal(t, tc.want, got, pair)
		}
	}
	got, err := p.Find(t.Context(), [][]string{{"http://b.example:1"}, {"http://10.0.0.2:1", "http://10.0.0.1:1"}}, []string{"http://a.example:1", "http://b.example:1"})
	require.NoError(t, err)
	require.Equal(t, 1, got)
}

func TestComparer_ResolveOnlyIfNeededAndInTime(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	asked := 0
	p := NewComparer(func(context.Context, string, string) ([]netip.Addr, error) {
		asked++
		cancel() // otherwise it tries again
		return nil, errors.New("no such host")
	})
	got, err := p.Find(ctx, [][]string{{"http://gone.example:1"}, {"http://a.example:1"}}, []string{"http://a.example:1"})
	require.NoError(t, err)
	require.Equal(t, 1, got)
	require.Zero(t, asked)

	got, err = p.Find(ctx, [][]string{{"http://gone.example:1"}}, []string{"http://10.0.0.1:1"})
	require.Equal(t, -1, got)
	require.ErrorContains(t, err, "host gone.example has no address")
	require.Equal(t, 1, asked)
}

func TestComparer_FindsAListBehindAnUnknownHost(t *testing.T) {
	lookup := lookupIn(map[string]string{"a.example": "10.0.0.1"})
	p := NewComparer(func(ctx context.Context, network, host string) ([]netip.Addr, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return lookup(ctx, network, host)
	})
	got, err := p.Find(t.Context(), [][]string{{"http://gone.example:1"}, {"http://a.example:1"}}, []string{"http://10.0.0.1:1"})
	require.NoError(t, err)
	require.Equal(t, 1, got)
}
