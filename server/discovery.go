package server

import (
	"context"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"etcd.alt/client"
	"etcd.alt/internal/cert"
	"etcd.alt/internal/discovery"
	"etcd.alt/internal/member"
	"etcd.alt/internal/peerurl"
)

// Discovery has the settings by which a member without data finds the other members of its
// cluster, in place of InitialCluster: either SRV, or Token and Endpoints.
type Discovery struct {
	SRV     string // domain with DNS SRV records of the members
	SRVName string // suffix of the service's name in these records

	Token              string   // stands for the new cluster at the discovery service
	Endpoints          []string // of the discovery service
	DialTimeout        time.Duration
	RequestTimeout     time.Duration
	KeepAliveTime      time.Duration
	KeepAliveTimeout   time.Duration
	InsecureTransport  bool // use no TLS for endpoints without a scheme
	InsecureSkipVerify bool // accept any certificate of the discovery service
	CertFile           string
	KeyFile            string
	TrustedCAFile      string
	User               string // name, or name:password
	Password           string
}

func defaultDiscovery() Discovery {
	return Discovery{
		DialTimeout: 2 * time.Second, RequestTimeout: 5 * time.Second,
		KeepAliveTime: 2 * time.Second, KeepAliveTimeout: 6 * time.Second,
		InsecureTransport: true,
	}
}

func discoverySettings(c *Config) []setting {
	d := &c.Discovery
	const file = "discovery-config.client."
	return inSection("Discovery", []setting{
		{name: "discovery-srv", help: "domain whose DNS SRV records name the first members of the cluster; ignored once there is data", value: (*text)(&d.SRV)},
		{name: "discovery-srv-name", help: "suffix of the service in the SRV records, as in _etcd-server-NAME._tcp.DOMAIN", value: (*text)(&d.SRVName)},
		{name: "discovery-token", fileKey: "discovery-config.token", help: "token of the new cluster at the discovery service; ignored once there is data", value: (*text)(&d.Token)},
		{name: "discovery-endpoints", fileKey: file + "endpoints", help: "endpoints of the discovery service, an etcd cluster", value: (*list)(&d.Endpoints)},
		{name: "discovery-dial-timeout", fileKey: file + "dial-timeout", help: "time for one attempt to connect to the discovery service", value: (*duration)(&d.DialTimeout)},
		{name: "discovery-request-timeout", fileKey: file + "request-timeout", help: "time for one request to the discovery service", value: (*duration)(&d.RequestTimeout)},
		{name: "discovery-keepalive-time", fileKey: file + "keepalive-time", help: "time after which a silent discovery service is pinged, at least 10s", value: (*duration)(&d.KeepAliveTime)},
		{name: "discovery-keepalive-timeout", fileKey: file + "keepalive-timeout", help: "time that the discovery service has to answer such a ping", value: (*duration)(&d.KeepAliveTimeout)},
		{name: "discovery-insecure-transport", fileKey: file + "secure.insecure-transport", help: "use no TLS for endpoints without a scheme; a certificate or CA switches TLS on", value: (*boolean)(&d.InsecureTransport)},
		{name: "discovery-insecure-skip-tls-verify", fileKey: file + "secure.insecure-skip-tls-verify", help: "accept any certificate of the discovery service", value: (*boolean)(&d.InsecureSkipVerify)},
		{name: "discovery-cert", fileKey: file + "secure.cert", help: "client certificate for the discovery service", value: (*text)(&d.CertFile)},
		{name: "discovery-key", fileKey: file + "secure.key", help: "key of --discovery-cert", value: (*text)(&d.KeyFile)},
		{name: "discovery-cacert", fileKey: file + "secure.cacert", help: "CA of the discovery service; empty means the system's CAs", value: (*text)(&d.TrustedCAFile)},
		{name: "discovery-user", fileKey: file + "auth.username", help: "user for the discovery service: name, or name:password", value: (*login)(&d.User)},
		{name: "discovery-password", fileKey: file + "auth.password", help: "password of --discovery-user", value: (*secret)(&d.Password)},
	})
}

// checkDiscovery refuses conflicting or incomplete discovery settings, and timeouts of zero.
func (v *validator) checkDiscovery() {
	d := &v.Discovery
	var ways []string
	for _, way := range []struct {
		id    string
		given bool
	}{
		{"initial-cluster", v.InitialCluster != ""},
		{"discovery-srv", d.SRV != ""},
		{"discovery-endpoints", len(d.Endpoints) > 0},
	} {
		if way.given {
			ways = append(ways, way.id)
		}
	}
	if len(ways) > 1 {
		v.refuse("only one of --initial-cluster, --discovery-srv and --discovery-endpoints may be given", ways...)
	}
	switch {
	case d.Token != "" && len(d.Endpoints) == 0:
		v.refuse("--discovery-endpoints is required, too", "discovery-token", "discovery-endpoints")
	case d.Token == "" && len(d.Endpoints) > 0:
		v.refuse("--discovery-token is required, too", "discovery-endpoints", "discovery-token")
	}
	switch {
	case d.CertFile != "" && d.KeyFile == "":
		v.refuse("--discovery-key is required, too", "discovery-cert")
	case d.CertFile == "" && d.KeyFile != "":
		v.refuse("--discovery-cert is required, too", "discovery-key")
	}
	for id, limit := range map[string]time.Duration{"discovery-dial-timeout": d.DialTimeout, "discovery-request-timeout": d.RequestTimeout} {
		if limit <= 0 && d.Token != "" {
			v.refuse("must be above 0s", id)
		}
	}
}

// firstMembers returns the first members of the cluster, and this one among them. With discovery,
// it blocks until they are known.
func (m *Member) firstMembers(ctx context.Context) (all []member.Member, self member.Member, err error) {
	switch c := m.config; {
	case c.Discovery.SRV != "":
		return m.membersBySRV(ctx)
	case c.Discovery.Token != "":
		return m.membersByToken(ctx)
	default:
		return c.initialCluster().Members(ctx)
	}
}

// membersBySRV returns the members that have DNS SRV records. The members have no names until they
// have started: SRV records carry no member names, and the first entries of the log must be the
// same on all members.
func (m *Member) membersBySRV(ctx context.Context) (all []member.Member, self member.Member, err error) {
	c := m.config
	found, own, err := discovery.FromSRV(ctx, discovery.SRVOptions{
		Domain: c.Discovery.SRV, Service: c.Discovery.SRVName, Resolver: m.resolver,
		WithinDomain: c.PeerTrustedCAFile == "" && !c.makesPeerPair(),
	}, c.InitialAdvertisePeerURLs)
	if err != nil {
		return nil, self, err
	}
	m.logger.Info("found the members by DNS SRV records", zap.String("discovery-srv", c.Discovery.SRV), zap.Strings("peer-urls", urlStrings(found)))
	for _, u := range found {
		one := member.Member{ID: member.ID([]string{u.String()}, c.InitialClusterToken), PeerURLs: []string{u.String()}}
		if all = append(all, one); u == own {
			self = one
		}
	}
	return all, self, nil
}

// membersByToken registers this member at the discovery service, waits for the other members to
// register, and returns all of them.
func (m *Member) membersByToken(ctx context.Context) (all []member.Member, self member.Member, err error) {
	c := m.config
	if c.InitialClusterState != stateNew {
		return nil, self, fmt.Errorf("--discovery-token is for new clusters: to join a cluster with --initial-cluster-state=%s, name its members with --initial-cluster", c.InitialClusterState)
	}
	service, err := c.discoveryService(m.logger.Named("discovery"))
	if err != nil {
		return nil, self, err
	}
	// The token takes the place of --initial-cluster-token, as with upstream.
	token, own := c.Discovery.Token, urlStrings(c.InitialAdvertisePeerURLs)
	initial, err := discovery.Join(ctx, service, discovery.Member{ID: member.ID(own, token), Name: c.Name, PeerURLs: own})
	if err != nil {
		return nil, self, err
	}
	m.logger.Info("all members have registered at the discovery service", zap.String("initial-cluster", initial))
	cluster := peerurl.Cluster{Name: c.Name, Advertised: c.InitialAdvertisePeerURLs, Initial: initial, Token: token, Source: "--discovery-token " + token}
	return cluster.Members(ctx)
}

// discoveryService returns the options for the discovery service.
func (c *Config) discoveryService(logger *zap.Logger) (discovery.Options, error) {
	d := &c.Discovery
	o := discovery.Options{
		Token:          d.Token,
		RequestTimeout: d.RequestTimeout,
		Logger:         logger,
		Client: client.Config{
			Endpoints:            d.Endpoints,
			DialTimeout:          d.DialTimeout,
			DialKeepAliveTime:    d.KeepAliveTime,
			DialKeepAliveTimeout: d.KeepAliveTimeout,
			Username:             d.User,
			Password:             d.Password,
			Logger:               logger,
		},
	}
	if name, password, ok := strings.Cut(d.User, ":"); ok && d.Password == "" {
		o.Client.Username, o.Client.Password = name, password
	}
	secured := !d.InsecureTransport || d.CertFile != "" || d.TrustedCAFile != ""
	for _, e := range d.Endpoints {
		secured = secured || strings.HasPrefix(e, "https:") || strings.HasPrefix(e, "unixs:")
	}
	if !secured {
		return o, nil
	}
	dial, err := cert.NewClient(cert.ClientOptions{
		Files: cert.Files{
			Cert: d.CertFile, CertName: "--discovery-cert",
			Key: d.KeyFile, KeyName: "--discovery-key",
			CA: d.TrustedCAFile, CAName: "--discovery-cacert",
		},
		SkipVerify: d.InsecureSkipVerify,
		Protocol:   c.TLSProtocol,
		Logger:     logger,
	})
	if err != nil {
		return o, err
	}
	o.Client.TLS = dial.Config()
	return o, nil
}
