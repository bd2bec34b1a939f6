package client

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"

	"etcd.alt/internal/dial"
)

// endpoint is the address of one member.
type endpoint struct {
	text    string // as in the Config
	network string // "tcp" or "unix"
	address string // host:port, or the path of a socket
	// authority is the :authority header of calls. TLS verifies the certificate against its host.
	authority string
	secure    bool
}

// parseEndpoint parses an endpoint. Without a scheme it uses TLS if secure is set.
func parseEndpoint(text string, secure bool) (endpoint, error) {
	e := endpoint{text: text, network: "tcp", address: text, secure: secure}
	scheme, rest, found := strings.Cut(text, "://")
	if !found && (strings.HasPrefix(text, "unix:") || strings.HasPrefix(text, "unixs:")) {
		scheme, rest, found = strings.Cut(text, ":")
	}
	if found {
		switch scheme {
		case "http", "https":
			e.address = dial.FromURL(strings.TrimSuffix(rest, "/"))
		case "unix", "unixs":
			e.network, e.address = "unix", rest
		default:
			return e, fmt.Errorf("client: endpoint %q: the scheme is none of http, https, unix, unixs", text)
		}
		e.secure = strings.HasSuffix(scheme, "s")
	}
	if e.network == "unix" {
		if e.address == "" {
			return e, fmt.Errorf("client: endpoint %q: no path", text)
		}
		e.authority = "localhost"
		return e, nil
	}
	host, port, err := net.SplitHostPort(e.address)
	if err != nil || host == "" || port == "" || strings.ContainsAny(e.address, "/?#@ ") {
		return e, fmt.Errorf("client: endpoint %q: host:port expected", text)
	}
	e.authority = dial.Authority(e.address)
	return e, nil
}

// parseEndpoints parses endpoints. Either all of them use TLS, or none. config may be nil.
func parseEndpoints(texts []string, config *tls.Config) ([]endpoint, error) {
	var all []endpoint
	for _, t := range texts {
		e, err := parseEndpoint(t, config != nil)
		if err != nil {
			return nil, err
		}
		if config != nil && config.ServerName != "" {
			e.authority = config.ServerName
		}
		if len(all) > 0 && all[0].secure != e.secure {
			return nil, fmt.Errorf("client: endpoints %q and %q: one speaks TLS, the other does not", all[0].text, e.text)
		}
		all = append(all, e)
	}
	return all, nil
}
