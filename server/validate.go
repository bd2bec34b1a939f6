package server

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"etcd.alt/internal/compactor"
)

// maxElectionTimeout bounds --election-timeout.
const maxElectionTimeout = 50 * time.Second

// Validate returns an error that names every problem of a configuration, with the settings and their
// values. It does not look at the disk. Whether --initial-cluster fits this member is checked later,
// by Start, and only if the member has no data.
func (c *Config) Validate() error { return c.problems(nil).err() }

// problems returns the problems of c. Settings that already have a problem in the list known are not reported
// again.
func (c *Config) problems(known problems) problems {
	v := validator{Config: c, table: settings(c), known: known}
	for _, s := range v.table {
		if s.check.valid != nil && !s.check.valid() {
			v.refuse("must be "+s.check.allowed, s.id())
		}
	}
	v.checkMember()
	v.checkURLs()
	v.checkConsole()
	v.checkCompaction()
	v.checkLogging()
	v.checkFeatures()
	v.checkTLS()
	v.checkOrigins()
	v.checkDiscovery()
	if err := c.initialCluster().Check(); err != nil {
		v.refuse(err.Error(), "initial-cluster")
	}
	return v.found
}

// A validator checks settings that depend on each other.
type validator struct {
	*Config
	table        []setting
	known, found problems
}

// refuse adds a problem that cites the setting ids[0]. Nothing is added if any setting in ids has a problem
// already, because the new one may be a mere consequence.
func (v *validator) refuse(text string, ids ...string) {
	if !v.known.concern(ids...) && !v.found.concern(ids...) {
		v.found = append(v.found, problem{about: ids, text: v.cite(ids[0]) + ": " + text})
	}
}

// cite returns a setting and its value as they were given.
func (v *validator) cite(id string) string { return cite(v.Config, v.table, id) }

func cite(c *Config, table []setting, id string) string {
	for _, s := range table {
		if s.id() == id {
			return c.origin(&s).with(s.value.String())
		}
	}
	return id
}

// origin returns where a setting was given. If it was not given, it returns its flag or file
// key.
func (c *Config) origin(s *setting) origin {
	if o, ok := c.given[s.id()]; ok {
		return o
	}
	if s.name == "" {
		return origin{place: s.fileKey, inFile: true}
	}
	return origin{place: "--" + s.name}
}

// Given reports whether the setting with this flag name was given.
func (c *Config) Given(flag string) bool { return c.isGiven(flag) }

// isGiven reports whether the setting with this id was given.
func (c *Config) isGiven(id string) bool {
	_, ok := c.given[id]
	return ok
}

func (v *validator) checkMember() {
	if v.Name == "" {
		v.refuse("must not be empty", "name")
	}
	if least := 5 * v.HeartbeatInterval; v.ElectionTimeout < least {
		v.refuse(fmt.Sprintf("must be at least %d milliseconds, 5 times %s", least.Milliseconds(), v.cite("heartbeat-interval")), "election-timeout", "heartbeat-interval")
	}
}

func (v *validator) checkURLs() {
	switch {
	case v.isGiven("listen-client-urls") && !v.isGiven("advertise-client-urls"):
		v.refuse("--advertise-client-urls is required, too", "listen-client-urls", "advertise-client-urls")
	case len(v.AdvertiseClientURLs) == 0:
		v.refuse("must have at least one URL, or no client can find this member", "advertise-client-urls")
	}
	if len(v.ListenClientURLs) == 0 {
		v.refuse("must have at least one URL", "listen-client-urls")
	}
	for _, l := range []struct {
		name string
		urls []url.URL
	}{
		{"listen-client-urls", v.ListenClientURLs},
		{"listen-client-http-urls", v.ListenClientHTTPURLs},
		{"listen-peer-urls", v.ListenPeerURLs},
		{"listen-metrics-urls", v.ListenMetricsURLs},
		{"listen-console-urls", v.ListenConsoleURLs},
	} {
		for _, u := range l.urls {
			if err := checkListen(u); err != nil {
				v.refuse(err.Error(), l.name)
			}
		}
	}
}

// checkConsole refuses listeners for a console that is not served.
func (v *validator) checkConsole() {
	if len(v.ListenConsoleURLs) > 0 && !v.servesConsole() {
		v.refuse("--enable-console and --enable-grpc-gateway are required, too", "listen-console-urls", "enable-console", "enable-grpc-gateway")
	}
}

func (v *validator) checkCompaction() {
	if _, err := v.compaction(); err != nil {
		v.refuse(err.Error(), "auto-compaction-retention", "auto-compaction-mode")
	}
}

// compaction returns the policy of automatic compactions; nil for none.
func (c *Config) compaction() (compactor.Policy, error) {
	if c.neverCompacts() {
		return nil, nil
	}
	return compactor.Parse(c.AutoCompactionMode, c.AutoCompactionRetention)
}

// neverCompacts reports whether the retention is a duration although the mode is "revision". Upstream
// reads such a value as a number of revisions that no cluster reaches.
func (c *Config) neverCompacts() bool {
	d, err := time.ParseDuration(c.AutoCompactionRetention)
	return c.AutoCompactionMode == compactor.ModeRevision && err == nil && d > 0
}

// checkOrigins refuses values of --cors that are not valid origins.
func (v *validator) checkOrigins() {
	for _, o := range v.CORS {
		if o = strings.TrimSpace(o); o == "*" {
			continue
		}
		if u, err := url.Parse(o); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.Path != "" {
			v.refuse(fmt.Sprintf("%q is no origin: expected * or scheme://host[:port]", o), "cors")
		}
	}
}

// settleToken sets AuthToken from the older flags --auth-token-type and --auth-jwt-*.
func (c *Config) settleToken() (found problems) {
	v := validator{Config: c, table: settings(c)}
	for _, older := range []string{"auth-token-type", "auth-jwt-sign-method", "auth-jwt-pub-key", "auth-jwt-priv-key"} {
		if !c.isGiven(older) {
			continue
		}
		if c.isGiven("auth-token") {
			v.refuse(fmt.Sprintf("--%s and --auth-token are two spellings of one setting: only one may be given", older), older, "auth-token")
			return v.found
		}
		config, err := c.olderToken.Config()
		if err != nil {
			v.refuse(err.Error(), older)
			return v.found
		}
		c.AuthToken = config
		return nil
	}
	return nil
}

// advice returns a warning for each setting that has no effect in this configuration.
func (c *Config) advice() []string {
	table := settings(c)
	var lines []string
	say := func(id, text string) { lines = append(lines, cite(c, table, id)+" "+text) }
	if c.neverCompacts() {
		say("auto-compaction-retention", "is a duration, and --auto-compaction-mode=revision counts revisions: nothing will be compacted")
	}
	if idle := c.idleGates(); len(idle) > 0 {
		say("feature-gates", "has gates without effect in this version: "+strings.Join(idle, ", "))
	}
	if ignored := c.AuthToken.Ignored(); len(ignored) > 0 {
		say("auth-token", "has options without effect: "+strings.Join(ignored, ", "))
	}
	if c.isGiven("listen-peer-urls") && len(c.ListenPeerURLs) == 0 {
		say("listen-peer-urls", "has no URL: no other member can connect to this one")
	}
	clients, peers := c.asksClients(), c.asksPeers()
	for _, r := range []struct {
		id         string
		set, asked bool
		needs      string
	}{
		{"client-cert-allowed-hostname", len(c.ClientAllow.Hosts) > 0, clients, "--client-cert-auth or --trusted-ca-file"},
		{"client-transport-security.allowed-cn", len(c.ClientAllow.CommonNames) > 0, clients, "--client-cert-auth or --trusted-ca-file"},
		{"client-crl-file", c.ClientCRLFile != "", clients, "--client-cert-auth or --trusted-ca-file"},
		{"peer-cert-allowed-cn", len(c.PeerAllow.CommonNames) > 0, peers, "--peer-client-cert-auth or --peer-trusted-ca-file"},
		{"peer-cert-allowed-hostname", len(c.PeerAllow.Hosts) > 0, peers, "--peer-client-cert-auth or --peer-trusted-ca-file"},
		{"peer-crl-file", c.PeerCRLFile != "", peers, "--peer-client-cert-auth or --peer-trusted-ca-file"},
	} {
		switch {
		case !r.set || r.asked:
		case strings.HasPrefix(r.id, "peer-") && !c.makesPeerPair(): // the certificates of dialed members are checked
			say(r.id, "has no effect on incoming connections: no certificate is asked for without "+r.needs)
		default:
			say(r.id, "has no effect: no certificate is asked for without "+r.needs)
		}
	}
	if c.PeerAutoTLS && peers {
		say("peer-auto-tls", "has no effect beside --peer-client-cert-auth or --peer-trusted-ca-file: no CA has signed such a certificate")
	}
	return lines
}

// changed returns the values of the settings that differ from their defaults, by ID. It leaves out
// upstream's settings that have no effect here.
func (c *Config) changed() map[string]string {
	changed := map[string]string{}
	defaults := settings(Default())
	for i, s := range settings(c) {
		if value := s.value.String(); s.foreign == nil && value != defaults[i].value.String() {
			changed[s.id()] = value
		}
	}
	return changed
}
