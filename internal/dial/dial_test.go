package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// host is an address of the name in a test.
type host struct {
	ip    string
	after time.Duration // the time of its answer
	err   error
}

const never = time.Hour

var errRefused = errors.New("refused")

// conn counts the open connections.
type conn struct {
	net.Conn
	address string
	open    *atomic.Int32
}

func (c conn) Close() error { c.open.Add(-1); return nil }

// fake returns a dialer for a name with these hosts. A host that answers within a second ignores the end of the context.
func fake(lookupTakes time.Duration, open *atomic.Int32, hosts []host) Dialer {
	return Dialer{
		Timeout: time.Second,
		lookup: func(ctx context.Context, _ string) (found []net.IPAddr, err error) {
			select {
			case <-time.After(lookupTakes):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			for _, h := range hosts {
				found = append(found, net.IPAddr{IP: net.ParseIP(h.ip)})
			}
			return found, nil
		},
		connect: func(ctx context.Context, _, address string) (net.Conn, error) {
			for _, h := range hosts {
				if h.ip != ServerName(address) {
					continue
				}
				if h.after == never {
					ctx, cancel := context.WithTimeout(ctx, time.Second)
					defer cancel()
					<-ctx.Done()
					return nil, ctx.Err()
				}
				if time.Sleep(h.after); h.err != nil {
					return nil, h.err
				}
			}
			open.Add(1)
			return conn{address: address, open: open}, nil
		},
	}
}

func TestDial_FindsALiveAddress(t *testing.T) {
	dead, refusing, live := host{"10.0.0.1", never, nil}, host{"10.0.0.2", 0, errRefused}, host{"10.0.0.3", 0, nil}
	for name, c := range map[string]struct {
		lookup time.Duration
		local  netip.Addr
		hosts  []host
		takes  time.Duration
		err    error
	}{
		"slow DNS":                {lookup: 15 * time.Second, hosts: []host{live}, takes: 15 * time.Second},
		"silent DNS":              {lookup: never, takes: LookupTimeout, err: context.DeadlineExceeded},
		"dead addresses":          {hosts: []host{dead, dead, live}, takes: 2 * stagger},
		"a refusal":               {hosts: []host{refusing, live}},
		"a live first address":    {hosts: []host{live, {"10.0.0.4", 0, nil}}},
		"a late connection":       {hosts: []host{{"10.0.0.4", 2 * stagger, nil}, live}, takes: 2 * stagger},
		"the error of the first":  {hosts: []host{dead, refusing}, takes: time.Second, err: context.DeadlineExceeded},
		"the family of the local": {local: netip.MustParseAddr("10.0.0.9"), hosts: []host{{"fd00::1", 0, nil}, live}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var open atomic.Int32
				d, began := fake(c.lookup, &open, c.hosts), time.Now()
				d.Local = c.local
				got, err := d.Dial(t.Context(), "member.test:2380")
				require.Equal(t, c.takes, time.Since(began))
				require.ErrorIs(t, err, c.err)
				if err == nil {
					require.Equal(t, "10.0.0.3:2380", got.(conn).address)
					require.NoError(t, got.Close())
				}
				require.Zero(t, open.Load())
			})
		})
	}
}

// gRPC sets options only on a *net.TCPConn, and the peer transport looks for the Op.
func TestDial_ReturnsTheTypesOfPackageNet(t *testing.T) {
	l, err := member.Listen()
	require.NoError(t, err)
	_, port, err := net.SplitHostPort(l.Addr().String())
	require.NoError(t, err)
	c, err := Dialer{}.Dial(t.Context(), "localhost:"+port)
	require.NoError(t, err)
	require.IsType(t, &net.TCPConn{}, c)
	require.NoError(t, errors.Join(c.Close(), l.Close()))

	for _, d := range []Dialer{{}, fake(0, nil, nil)} {
		_, err = d.Dial(t.Context(), "localhost:"+port)
		failed, ok := errors.AsType[*net.OpError](err)
		require.True(t, ok, "%v", err)
		require.Equal(t, "dial", failed.Op)
	}
}

func TestAddress_Zones(t *testing.T) {
	address := FromURL("[fe80::1%25eth0]:2379")
	require.Equal(t, "[fe80::1%eth0]:2379", address)
	require.Equal(t, "fe80::1", ServerName(address))
	require.Equal(t, "[fe80::1]:2379", Authority(address))
	require.Equal(t, "member:2379", Authority("member:2379"))
	require.Equal(t, "localhost", ServerName("localhost"))
}
