// Package srv finds the members of a cluster by DNS SRV records.
//
// The records of a domain name the peers of a new cluster and the endpoints for clients:
//
//	_etcd-server-ssl._tcp.DOMAIN   https peer URLs
//	_etcd-server._tcp.DOMAIN       http peer URLs
//	_etcd-client-ssl._tcp.DOMAIN   https client URLs
//	_etcd-client._tcp.DOMAIN       http client URLs
//
// A service name N (--discovery-srv-name) selects records such as _etcd-server-ssl-N._tcp.DOMAIN,
// so that one domain can hold several clusters.
package srv

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Resolver looks up SRV records. *net.Resolver implements it.
type Resolver interface {
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, addrs []*net.SRV, err error)
}

// Peers returns the peer URLs of a new cluster: those with TLS, then those without. It fails
// if there is no record of either kind.
//
// With the records of only one kind, a member could start another cluster than its peers. So after a timeout or
// SERVFAIL, Peers repeats the lookup. A lookup that fails each time counts as empty, because DNS servers
// without a route to other servers answer all unknown names in this way.
func Peers(ctx context.Context, r Resolver, domain, name string) ([]url.URL, error) {
	secure, err := lookup(ctx, retrying{r}, "https", "etcd-server-ssl", domain, name)
	plain, plainErr := lookup(ctx, retrying{r}, "http", "etcd-server", domain, name)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	all := append(secure, plain...)
	if len(all) == 0 {
		return nil, errors.Join(err, plainErr)
	}
	return all, nil
}

// Bounds of a lookup that is repeated.
const (
	lookupTries = 3
	lookupPause = 500 * time.Millisecond
)

// retrying is a Resolver that repeats a lookup after a temporary error.
type retrying struct{ Resolver }

// LookupSRV implements Resolver.
func (r retrying) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	for try := 1; ; try++ {
		cname, records, err := r.Resolver.LookupSRV(ctx, service, proto, name)
		if failure, ok := errors.AsType[*net.DNSError](err); !ok || !failure.Temporary() || try == lookupTries {
			return cname, records, err
		}
		select {
		case <-time.After(lookupPause):
		case <-ctx.Done():
			return cname, records, err
		}
	}
}

// Clients returns the client URLs of a cluster in the order of their priority. If insecure is
// set and there are no URLs with TLS, it returns those without. It never mixes the two kinds:
// a client uses TLS for all endpoints or for none.
func Clients(ctx context.Context, r Resolver, domain, name string, insecure bool) ([]url.URL, error) {
	all, err := lookup(ctx, r, "https", "etcd-client-ssl", domain, name)
	if len(all) > 0 || !insecure {
		return all, err
	}
	all, plainErr := lookup(ctx, r, "http", "etcd-client", domain, name)
	if len(all) == 0 {
		return nil, errors.Join(err, plainErr)
	}
	return all, nil
}

// CheckDomain returns an error if an https URL has a host outside the domain. A forged record could name
// a host for which an attacker has a valid certificate of a public CA.
func CheckDomain(urls []url.URL, domain string) error {
	domain = strings.ToLower(strings.TrimSuffix(domain, "."))
	for _, u := range urls {
		if host := strings.ToLower(u.Hostname()); u.Scheme == "https" && host != domain && !strings.HasSuffix(host, "."+domain) {
			return fmt.Errorf("the SRV record of %s is refused, since the host is outside the domain", u.String())
		}
	}
	return nil
}

// lookup returns the URLs of one service. It returns an error if it finds none.
func lookup(ctx context.Context, r Resolver, scheme, service, domain, name string) ([]url.URL, error) {
	if name != "" {
		service += "-" + name
	}
	_, records, err := r.LookupSRV(ctx, service, "tcp", domain)
	// A resolver may return the valid records together with an error about the others.
	var all []url.URL
	for _, record := range records {
		host := strings.TrimSuffix(record.Target, ".")
		if host == "" {
			continue // RFC 2782: the service is not available at this domain
		}
		u := url.URL{Scheme: scheme, Host: net.JoinHostPort(host, strconv.Itoa(int(record.Port)))}
		if !slices.Contains(all, u) { // records may differ in priority and weight alone
			all = append(all, u)
		}
	}
	if len(all) > 0 {
		return all, nil
	}
	if err == nil {
		err = errors.New("no SRV record for _" + service + "._tcp." + domain)
	}
	return nil, err
}
