package client

import (
	"crypto/tls"
	"errors"
	"math"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// Defaults of a Config.
const (
	defaultDialTimeout = 20 * time.Second
	defaultMaxSend     = 2 << 20
	defaultMaxRecv     = math.MaxInt32
)

// Config describes the endpoints of a Client and how it connects to them. Only Endpoints is
// required.
type Config struct {
	// Endpoints are the addresses of the members: host:port, http://host:port, https://host:port,
	// unix:///path or unixs:///path. The scheme decides whether TLS is used. Without a scheme, TLS is
	// used if the field TLS or GetTLS is set. Either all endpoints use TLS, or none.
	Endpoints []string

	// AutoSyncInterval is the time between two calls of Sync, which replaces Endpoints with those
	// that the members publish. With 0 it is never called.
	AutoSyncInterval time.Duration

	// DialTimeout bounds one attempt to connect, the login of New, a login that outlasts its call, and Reach. The default is 20 s. Without DialOptions,
	// an attempt has this time for the connection, and again for the member's first byte. The latter grows after timeouts, up to fourfold.
	// The DNS lookup may take 30 s.
	// Without a login New does not wait for a connection.
	DialTimeout time.Duration
	// DialKeepAliveTime is the time after which a silent connection is pinged. The default 0 disables
	// pings. gRPC raises other values below 10 s to 10 s.
	DialKeepAliveTime time.Duration
	// DialKeepAliveTimeout is the time that the server has to answer a ping. The default is 20 s.
	DialKeepAliveTimeout time.Duration
	// PermitWithoutStream allows pings while there is no call.
	PermitWithoutStream bool

	// MaxCallSendMsgSize limits the size of a request in bytes. The default is 2 MiB.
	MaxCallSendMsgSize int
	// MaxCallRecvMsgSize limits the size of a response in bytes. The default is 2 GiB - 1.
	MaxCallRecvMsgSize int

	// TLS is used for endpoints with TLS. The default trusts the certificate authorities of the
	// system and has no client certificate. If ServerName is set, the certificates of all endpoints
	// must have this name. Otherwise each must have the host of its endpoint.
	TLS *tls.Config
	// GetTLS takes the place of TLS if certificates change while the program runs. It is called for
	// each new connection. TLSFiles returns such a function for files.
	GetTLS func() *tls.Config

	// Username and Password are for a cluster with authentication. New logs in, and calls log in
	// again when the token has become invalid. If the cluster has no authentication, no token is
	// sent.
	Username, Password string
	// Token is sent with each call, instead of a login.
	Token string

	// DialOptions are further options for grpc-go. The client has a codec of its own: to replace it, pass
	// grpc.ForceCodecV2, not only grpc.CallContentSubtype.
	DialOptions []grpc.DialOption
	// Logger receives a warning for each retry of a call, and a debug entry for each attempt. It also receives a warning if watches or
	// keep-alives have waited DialTimeout for a connection. The default is no log.
	Logger *zap.Logger
}

func (c Config) withDefaults() Config {
	if c.DialTimeout == 0 {
		c.DialTimeout = defaultDialTimeout
	}
	if c.MaxCallSendMsgSize == 0 {
		c.MaxCallSendMsgSize = defaultMaxSend
	}
	if c.MaxCallRecvMsgSize == 0 {
		c.MaxCallRecvMsgSize = defaultMaxRecv
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return c
}

// tls returns the TLS configuration of a new connection; nil if there is none.
func (c Config) tls() *tls.Config {
	if c.GetTLS != nil {
		return c.GetTLS()
	}
	return c.TLS
}

func (c Config) validate() error {
	switch {
	case len(c.Endpoints) == 0:
		return errors.New("client: Endpoints is empty")
	case c.AutoSyncInterval < 0:
		return errors.New("client: AutoSyncInterval is negative")
	case c.DialTimeout < 0:
		return errors.New("client: DialTimeout is negative")
	case c.DialKeepAliveTime < 0:
		return errors.New("client: DialKeepAliveTime is negative")
	case c.DialKeepAliveTimeout < 0:
		return errors.New("client: DialKeepAliveTimeout is negative")
	case c.MaxCallSendMsgSize < 0:
		return errors.New("client: MaxCallSendMsgSize is negative")
	case c.MaxCallRecvMsgSize < 0:
		return errors.New("client: MaxCallRecvMsgSize is negative")
	case c.TLS != nil && c.GetTLS != nil:
		return errors.New("client: GetTLS excludes TLS")
	case c.Token != "" && (c.Username != "" || c.Password != ""):
		return errors.New("client: Token excludes Username and Password")
	case c.Password != "" && c.Username == "":
		return errors.New("client: Password is given without Username")
	}
	return nil
}
