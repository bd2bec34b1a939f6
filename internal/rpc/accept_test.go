package rpc

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"etcd.alt/internal/listen"
	"etcd.alt/test/member"
)

// failing is a listener with some failing calls of Accept at first.
type failing struct {
	net.Listener
	left atomic.Int64
}

func (l *failing) Accept() (net.Conn, error) {
	if l.left.Add(-1) >= 0 {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: syscall.ENOBUFS}
	}
	return l.Listener.Accept()
}

func TestServe_GoesOnAfterAnErrorOfAccept(t *testing.T) {
	h := start(t)
	l, err := net.Listen("tcp", member.FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	f := &failing{Listener: l}
	f.left.Store(4)
	h.addr = h.also(t, f)
	rawDial(t, h).alive(1)
}

// refusals records the arguments of Options.Refused.
type refusals struct {
	sync.Mutex
	names  []string
	errors []error
}

func (r *refusals) note(remote net.Addr, serverName string, err error) {
	r.Lock()
	defer r.Unlock()
	r.names, r.errors = append(r.names, serverName), append(r.errors, err)
}

func (r *refusals) last() (string, error) {
	r.Lock()
	defer r.Unlock()
	if len(r.errors) == 0 {
		return "", nil
	}
	return r.names[len(r.names)-1], r.errors[len(r.errors)-1]
}

func secureListener(t *testing.T) net.Listener {
	cert, _ := selfSigned(t)
	l, err := tls.Listen("tcp", member.FreeAddress(t), &tls.Config{Certificates: []tls.Certificate{cert}})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestConnections_UnfinishedHandshakesCount(t *testing.T) {
	var refused refusals
	h := start(t, func(o *Options) {
		o.Limits.MaxConnections, o.Limits.HandshakeTimeout, o.Refused = 2, time.Minute, refused.note
	})
	h.addr = h.also(t, secureListener(t))
	first, second := rawConnect(t, h), rawConnect(t, h)
	eventually(t, "both are open", func() bool { h.mu.Lock(); defer h.mu.Unlock(); return len(h.mu.pending) == 2 })
	rawConnect(t, h).wantEnd()
	eventually(t, "the third is reported", func() bool { _, err := refused.last(); return err != nil })
	var full listen.FullError
	if _, err := refused.last(); !errors.As(err, &full) || full.Limit != 2 {
		t.Errorf("refused with %v", err)
	}
	first.nc.Close()
	second.nc.Close()
	eventually(t, "there is room again", func() bool { h.mu.Lock(); defer h.mu.Unlock(); return len(h.mu.pending) == 0 })
}

func TestConnections_RefusedOnesAreReported(t *testing.T) {
	var refused refusals
	h := start(t, func(o *Options) { o.Refused = refused.note })
	plain := h.addr
	h.addr = h.also(t, secureListener(t))
	if _, err := tls.Dial("tcp", h.addr, &tls.Config{ServerName: "a.example", RootCAs: x509.NewCertPool()}); err == nil {
		t.Fatal("the certificate was trusted")
	}
	eventually(t, "the handshake is reported", func() bool { name, err := refused.last(); return name == "a.example" && err != nil })

	h.addr = plain
	p := rawConnect(t, h)
	p.w.Write([]byte{0x16, 3, 1, 2, 0, 1}) // TLS
	p.push()
	p.wantEnd()
	eventually(t, "TLS on a plain URL is reported", func() bool { _, err := refused.last(); return errors.Is(err, errNoHTTP) })
}

func TestServeOnly_ServesTheProtocolsOfTheListener(t *testing.T) {
	h := start(t)
	serve := func(protocols Protocols) {
		t.Helper()
		l, err := net.Listen("tcp", member.FreeAddress(t))
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan error, 1)
		go func() { served <- h.ServeOnly(l, protocols) }()
		t.Cleanup(func() { h.Close(); <-served })
		h.addr = l.Addr().String()
	}
	h1 := func() *rawPeer {
		p := rawConnect(t, h)
		p.w.WriteString("GET /x HTTP/1.1\r\nHost: x\r\n\r\n")
		p.push()
		return p
	}
	status := func(fields ...string) string {
		t.Helper()
		p := rawDial(t, h)
		p.request(1, fields...)
		p.data(1, message("x"), true)
		p.push()
		return p.until("an answer", func(e event) bool { return e.typ == http2.FrameHeaders }).fields[":status"]
	}
	gRPC := []string{":path", "/test.S/Echo", "content-type", "application/grpc"}

	serve(GRPC)
	rawDial(t, h).alive(1)
	h1().wantEnd()
	if s := status(); s != "415" {
		t.Errorf("a web request over HTTP/2: %s", s)
	}

	serve(Web)
	b := make([]byte, 12)
	if _, err := h1().nc.Read(b); err != nil || string(b) != "HTTP/1.1 200" {
		t.Errorf("%q, %v", b, err)
	}
	if s := status(); s != "200" {
		t.Errorf("a web request over HTTP/2: %s", s)
	}
	p := rawDial(t, h)
	p.request(1, gRPC...)
	p.data(1, message("x"), true)
	p.push()
	if e := p.until("an answer", func(e event) bool { return e.typ == http2.FrameHeaders }); e.fields["grpc-status"] != "" || h.hits.Load() != 1 {
		t.Errorf("a gRPC call was served: %v", e.fields)
	}
}

func TestConnections_SilentOnesTakeLittleMemory(t *testing.T) {
	h := start(t, func(o *Options) { o.Limits.HandshakeTimeout = time.Hour })
	const n, most = 500, 16 << 10
	held := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc + m.StackInuse
	}
	before := held()
	for range n {
		rawConnect(t, h)
	}
	eventually(t, "all are open", func() bool { h.mu.Lock(); defer h.mu.Unlock(); return len(h.mu.pending) == n })
	if each := (int64(held()) - int64(before)) / n; each > most {
		t.Errorf("a connection that says nothing takes %d bytes", each)
	}
}

func TestFirstBytes_ALongPathIsHTTP(t *testing.T) {
	h := start(t)
	for _, n := range []int{firstBuffer - 20, firstBuffer, 5 * firstBuffer} {
		p := rawConnect(t, h)
		p.w.WriteString("GET /" + strings.Repeat("x", n) + " HTTP/1.1\r\nHost: x\r\n\r\n")
		p.push()
		b := make([]byte, 12)
		if _, err := io.ReadFull(p.nc, b); err != nil || string(b) != "HTTP/1.1 200" {
			t.Errorf("%d: %q, %v", n, b, err)
		}
	}
}
