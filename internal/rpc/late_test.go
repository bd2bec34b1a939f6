package rpc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestLateData_RefusedCallsKeepTheConnection(t *testing.T) {
	for name, c := range map[string]struct {
		method        string
		size, callers int
		want          codes.Code
	}{
		"unknown method":          {"Nothing", 10, 1, codes.Unimplemented},
		"too large":               {"Echo", 100 << 10, 1, codes.ResourceExhausted},
		"too large, many at once": {"Echo", 100 << 10, 200, codes.ResourceExhausted},
	} {
		t.Run(name, func(t *testing.T) {
			h := start(t, func(o *Options) { o.Limits.MaxMessage, o.Limits.ControlBurst, o.Limits.ControlRate = 1000, 50, 1 })
			cc, ctx := dial(t, h), testContext(t)
			watch, err := cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test.S/Bidi")
			require.NoError(t, err)
			request := strings.Repeat("x", c.size)
			var callers errgroup.Group
			for range c.callers {
				callers.Go(func() error {
					for range 1000 / c.callers {
						if _, err := call(ctx, cc, c.method, request); status.Code(err) != c.want {
							return fmt.Errorf("unexpected result: %w", err)
						}
					}
					return nil
				})
			}
			require.NoError(t, callers.Wait())
			m := rawMessage("event")
			require.NoError(t, watch.SendMsg(&m))
			require.NoError(t, watch.RecvMsg(&m))
		})
	}
}

func TestLateData_OtherFramesAreAFlood(t *testing.T) {
	for name, c := range map[string]struct {
		refused uint32
		frame   func(p *rawPeer)
	}{
		"more DATA than a request needs": {1, func(p *rawPeer) { p.data(1, []byte("x"), false) }},
		"empty DATA":                     {50, func(p *rawPeer) { p.data(1, nil, false) }},
		"SETTINGS":                       {50, func(p *rawPeer) { p.fr.WriteSettings() }},
	} {
		t.Run(name, func(t *testing.T) {
			p := rawDial(t, start(t, func(o *Options) { o.Limits.ControlBurst, o.Limits.ControlRate = 50, 1 }))
			for i := range c.refused {
				p.headers(2*i+1, "Nothing", false)
			}
			for range 100 {
				c.frame(p)
			}
			p.push()
			p.wantGoAway(http2.ErrCodeEnhanceYourCalm, "too_many_control_frames")
		})
	}
}
