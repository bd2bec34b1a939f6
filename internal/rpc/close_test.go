package rpc

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"etcd.alt/test/member"
)

func TestClose_NoWebHandlerStartsAfterIt(t *testing.T) {
	var ran atomic.Bool
	s, err := NewServer(Options{Web: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { ran.Store(true) })})
	if err != nil {
		t.Fatal(err)
	}
	// The goroutine of the request pauses between net/http and the engine.
	read, closed, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	answer := httptest.NewRecorder()
	s.web.h1.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		defer close(done)
		close(read)
		<-closed
		s.web.serveH1(answer, r)
	})
	h := &harness{Server: s}
	l, err := net.Listen("tcp", member.FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	h.addr = h.also(t, l)
	io.WriteString(rawConnect(t, h).nc, "GET /health HTTP/1.1\r\nHost: x\r\n\r\n")

	<-read
	within(t, "Close", func() { s.Close() })
	close(closed)
	<-done
	if ran.Load() {
		t.Error("the handler ran after Close had returned")
	}
	if answer.Code != http.StatusServiceUnavailable {
		t.Errorf("the request got the status %d", answer.Code)
	}
}
