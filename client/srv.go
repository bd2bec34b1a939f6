package client

import (
	"context"
	"fmt"
	"net"

	"etcd.alt/internal/srv"
)

// SRV names the DNS SRV records that a cluster has for its clients:
// _etcd-client-ssl._tcp.DOMAIN for endpoints with TLS, _etcd-client._tcp.DOMAIN for those without.
type SRV struct {
	// Domain is the DNS domain of the records.
	Domain string
	// Service, if set, is the suffix of the service, as in _etcd-client-ssl-SERVICE._tcp.DOMAIN.
	Service string
	// Insecure permits endpoints without TLS if there are none with TLS.
	Insecure bool
	// Resolver looks up the records; nil means net.DefaultResolver.
	Resolver *net.Resolver
}

// Endpoints returns the endpoints for a Config, in the order of their priority. Records can be
// forged unless the domain uses DNSSEC. To accept only endpoints with a certificate for the
// domain, set the ServerName of Config.TLS to Domain.
func (s SRV) Endpoints(ctx context.Context) ([]string, error) {
	r := s.Resolver
	if r == nil {
		r = net.DefaultResolver
	}
	urls, err := srv.Clients(ctx, r, s.Domain, s.Service, s.Insecure)
	if err != nil {
		return nil, fmt.Errorf("client: find the endpoints of %s: %w", s.Domain, err)
	}
	all := make([]string, len(urls))
	for i, u := range urls {
		all[i] = u.String()
	}
	return all, nil
}
