package member

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

// NewHTTPServer returns an unstarted server that listens on a FreeAddress. The caller closes it.
func NewHTTPServer(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	l, err := Listen()
	require.NoError(t, err)
	return &httptest.Server{Listener: l, Config: &http.Server{Handler: handler}}
}

// StartHTTPServer is NewHTTPServer, and starts the server without TLS.
func StartHTTPServer(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	s := NewHTTPServer(t, handler)
	s.Start()
	return s
}
