package grpcproxy

import (
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"etcd.alt/internal/cert"
	"etcd.alt/internal/dial"
)

// patience is how long a call waits for a connection to a member before it fails with Unavailable. It is long enough
// for a member to restart.
const patience = 5 * time.Second

// reconnect is the time between attempts to reach a member.
var reconnect = backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second}

// endpoint is a member's address, as grpc-go dials it.
type endpoint struct {
	address string // host:port or unix:PATH
	name    string // the name that the member's certificate must be valid for
	secure  bool
}

// parseEndpoint reads host:port, or a URL with one of the schemes http, https, unix and unixs.
// Without a scheme the endpoint uses TLS if secure is set.
func parseEndpoint(text string, secure bool) (endpoint, error) {
	if !strings.Contains(text, "://") {
		text = map[bool]string{false: "http://", true: "https://"}[secure] + strings.Replace(dial.FromURL(text), "%", "%25", 1)
	}
	u, err := url.Parse(text)
	if err != nil {
		return endpoint{}, err
	}
	e := endpoint{address: u.Host, name: dial.Authority(u.Host), secure: u.Scheme == "https" || u.Scheme == "unixs"}
	switch u.Scheme {
	case "unix", "unixs":
		e.address, e.name = "unix:"+u.Host+u.Path, "localhost"
	case "http", "https":
		if host, port, err := net.SplitHostPort(u.Host); err != nil || host == "" || port == "" {
			return e, fmt.Errorf("%q: expected host:port or a URL", text)
		}
	default:
		return e, fmt.Errorf("%q: the scheme must be http, https, unix or unixs", text)
	}
	return e, nil
}

// parseEndpoints parses a non-empty list of endpoints. It fails if some use TLS and others do not.
func parseEndpoints(texts []string, secure bool) ([]endpoint, error) {
	if len(texts) == 0 {
		return nil, fmt.Errorf("no endpoints")
	}
	var all []endpoint
	for _, text := range texts {
		e, err := parseEndpoint(text, secure)
		if err != nil {
			return nil, err
		}
		if len(all) > 0 && e.secure != all[0].secure {
			return nil, fmt.Errorf("%q and %q: one uses TLS, the other does not", texts[0], text)
		}
		all = append(all, e)
	}
	return all, nil
}

// state converts endpoints to a resolver.State.
func state(endpoints []endpoint, silent *silence) resolver.State {
	var s resolver.State
	forPicker := attributes.New(silenceKey{}, silent)
	for _, e := range endpoints {
		a := resolver.Address{Addr: e.address, ServerName: e.name}
		s.Addresses = append(s.Addresses, a)
		s.Endpoints = append(s.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{a}, Attributes: forPicker})
	}
	return s
}

// connect returns the connection to the members. Calls are distributed round-robin over the reachable members.
// Endpoints may be replaced through the resolver.
func connect(c *Config, endpoints []endpoint, silent *silence) (*grpc.ClientConn, *manual.Resolver, error) {
	r := manual.NewBuilderWithScheme("members")
	r.InitialState(state(endpoints, silent))
	creds := insecure.NewCredentials()
	if endpoints[0].secure {
		creds = cert.Credentials(memberTLS(c))
	}
	backlog := new(dial.Backlog)
	options := []grpc.DialOption{
		grpc.WithResolvers(r),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"` + policy + `":{}}]}`),
		grpc.WithTransportCredentials(backlog.Wrap(dial.FirstByteWithin(patience, creds))),
		backlog.Unary(requestSize),
		backlog.Streams(requestSize),
		grpc.WithContextDialer(dial.Dialer{Timeout: patience}.Dial),
		grpc.WithIdleTimeout(0),
		grpc.WithDisableRetry(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: dial.LookupTimeout}),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec{}), grpc.MaxCallRecvMsgSize(c.MaxRecvBytes), grpc.MaxCallSendMsgSize(c.MaxSendBytes)),
	}
	if c.KeepAliveTime > 0 {
		options = append(options, grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: c.KeepAliveTime, Timeout: c.KeepAliveTimeout, PermitWithoutStream: c.PermitWithoutStream,
		}))
	}
	conn, err := grpc.NewClient("members:///", options...)
	if err != nil {
		return nil, nil, err
	}
	silent.conn = conn
	conn.Connect()
	return conn, r, nil
}

// await blocks until a member is connected, ctx ends, or patience has passed. It returns no error: without a
// connection, the caller's next RPC reports the failure.
func await(ctx context.Context, conn *grpc.ClientConn) {
	state := conn.GetState()
	if state == connectivity.Ready {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for ; state != connectivity.Ready && state != connectivity.Shutdown; state = conn.GetState() {
		if state == connectivity.Idle {
			conn.Connect()
		}
		if !conn.WaitForStateChange(ctx, state) {
			return
		}
	}
}

// each is the type of the EachMetadata method of rpc.Call and rpc.Stream.
type each func(f func(key, value string) bool)

// nameless is a metadata key that stops a member from using the certificate's common name as the user. Upstream's JSON
// gateway sends the same key. Without it, clients without a token would have the permissions of the proxy.
const nameless = "grpcgateway-accept"

// metadataOf returns the metadata to forward to the member: the client's headers without the transport headers, plus
// the key nameless.
func metadataOf(all each) metadata.MD {
	md := metadata.MD{nameless: {"application/grpc"}}
	all(func(key, value string) bool {
		identifies := (key == "token" || key == "authorization") && len(md[key]) == 0
		switch {
		case !identifies && !sendable(key, value):
		case strings.HasSuffix(key, "-bin"):
			if b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(value, "=")); err == nil {
				md[key] = append(md[key], string(b))
			}
		case key == nameless:
		case passed(key):
			md[key] = append(md[key], value)
		}
		return true
	})
	return md
}

// sendable reports whether grpc-go accepts a header. A rejected header would fail a stream that other clients share.
func sendable(key, value string) bool {
	return strings.Trim(key, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == "" && !strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' })
}

// passed reports whether a client's header is forwarded to the member.
func passed(key string) bool {
	switch key {
	case "content-type", "te", "user-agent", "host", "content-length", "connection", "accept-encoding":
		return false
	}
	return !strings.HasPrefix(key, ":") && !strings.HasPrefix(key, "grpc-")
}

// outgoing returns ctx with the metadata of a client.
func outgoing(ctx context.Context, from *origin) context.Context {
	return metadata.NewOutgoingContext(ctx, from.metadata)
}
