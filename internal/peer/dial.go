package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"sync/atomic"
	"time"

	"etcd.alt/internal/dial"
	"etcd.alt/internal/socket"
)

// LookupTimeout limits the DNS lookup for a connection. It is no part of the DialTimeout.
const LookupTimeout = dial.LookupTimeout

// dialer makes HTTP clients. They speak HTTP/1.1, follow no redirects and use no
// proxy.
type dialer struct {
	tls     func() *tls.Config // returns the settings for the next dial; may be nil
	timeout time.Duration      // applies to connecting to one address, and again to the TLS handshake
	local   netip.Addr         // the source address of connections; the system's choice if invalid
}

// client returns a client. Its connections end when one read or write takes too long. A read
// timeout of 0 means no limit; write must be positive.
func (d dialer) client(read, write time.Duration) *http.Client {
	connect := dial.Dialer{Timeout: d.timeout, Local: d.local}
	plain := func(ctx context.Context, _, address string) (net.Conn, error) {
		c, err := connect.DialTCP(ctx, address)
		if err != nil {
			return nil, err
		}
		return &impatient{Conn: c, read: read, out: socket.Patient(c, write)}, nil
	}
	tr := &http.Transport{
		DialContext: plain,
		DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := plain(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return d.shake(ctx, c, address)
		},
		MaxIdleConnsPerHost: pipelineWorkers,
		IdleConnTimeout:     30 * time.Second,
		ReadBufferSize:      eager,
		WriteBufferSize:     eager,

		MaxResponseHeaderBytes: eager,
		Protocols:              new(http.Protocols),
	}
	tr.Protocols.SetHTTP1(true)
	return &http.Client{Transport: tr, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// withLookupTimeout returns a context for one request. It calls cancel if the request still waits for DNS after timeout.
// The lookup continues, and its connection serves a later request.
func withLookupTimeout(ctx context.Context, timeout time.Duration, cancel context.CancelCauseFunc) context.Context {
	var host atomic.Pointer[string] // set during the lookup
	var connected atomic.Bool       // the connection of an earlier request may arrive during the lookup
	timer := time.AfterFunc(timeout, func() {
		if name := host.Load(); name != nil && !connected.Load() {
			cancel(&net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Name: *name, Err: "i/o timeout", IsTimeout: true}})
		}
	})
	context.AfterFunc(ctx, func() { timer.Stop() })
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(lookup httptrace.DNSStartInfo) { host.Store(&lookup.Host) },
		DNSDone:  func(httptrace.DNSDoneInfo) { host.Store(nil) },
		GotConn:  func(httptrace.GotConnInfo) { connected.Store(true) },
	})
}

// shake performs the TLS handshake with the host of address. It closes c on failure.
func (d dialer) shake(ctx context.Context, c net.Conn, address string) (net.Conn, error) {
	config := &tls.Config{}
	if d.tls != nil {
		config = d.tls()
	}
	if config.ServerName == "" {
		config.ServerName = dial.ServerName(address)
	}
	config.NextProtos = nil
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	secure := tls.Client(c, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return secure, nil
}

// impatient is a connection with a time limit for each read and write.
type impatient struct {
	net.Conn
	read time.Duration
	out  io.Writer // writes to Conn with the time limit
}

func (c *impatient) Read(b []byte) (int, error) {
	if c.read > 0 {
		if err := c.SetReadDeadline(time.Now().Add(c.read)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Read(b)
}

// Write fails if the socket accepts no byte within the time limit.
func (c *impatient) Write(b []byte) (int, error) { return c.out.Write(b) }

// discard reads the end of a short body, so that its connection can be used again, and closes
// the body.
func discard(body io.ReadCloser) {
	_, _ = io.CopyN(io.Discard, body, 4096)
	_ = body.Close()
}
