package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"etcd.alt/internal/peerurl"
	"etcd.alt/internal/srv"
)

// SRVOptions name the DNS SRV records of a new cluster.
type SRVOptions struct {
	Domain   string // --discovery-srv
	Service  string // --discovery-srv-name
	Resolver *net.Resolver
	// WithinDomain refuses https URLs of hosts outside Domain; see srv.CheckDomain.
	WithinDomain bool
}

// FromSRV returns the peer URLs in the SRV records. own is the URL among them that resolves to the
// same address as the member's advertised peer URL.
func FromSRV(ctx context.Context, o SRVOptions, advertised []url.URL) (all []url.URL, own url.URL, err error) {
	if len(advertised) != 1 {
		return nil, own, fmt.Errorf("--initial-advertise-peer-urls must have exactly one URL with --discovery-srv, and has %d", len(advertised))
	}
	all, err = srv.Peers(ctx, o.Resolver, o.Domain, o.Service)
	if err != nil {
		return nil, own, fmt.Errorf("--discovery-srv %s: %w", o.Domain, err)
	}
	if err := srv.CheckDomain(all, o.Domain); err != nil && o.WithinDomain {
		return nil, own, fmt.Errorf("--discovery-srv %s: %w; --peer-trusted-ca-file allows such hosts", o.Domain, err)
	}
	texts, lists := make([]string, len(all)), make([][]string, len(all))
	for i, u := range all {
		texts[i] = u.String()
		lists[i] = texts[i : i+1]
	}
	i, err := peerurl.NewComparer(o.Resolver.LookupNetIP).Find(ctx, lists, []string{advertised[0].String()})
	if i < 0 {
		return nil, own, errors.Join(fmt.Errorf("--initial-advertise-peer-urls %s is not among the SRV records of --discovery-srv %s, which have %s",
			advertised[0].String(), o.Domain, strings.Join(texts, ",")), err)
	}
	return all, all[i], nil
}
