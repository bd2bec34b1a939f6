package web

import (
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/test/bufconn"
)

// exchange sends text to a MetricsServer, and returns all that arrives until the server closes the connection.
func exchange(t *testing.T, pages http.Handler, text string) string {
	t.Helper()
	l, s := bufconn.Listen(1<<10), MetricsServer(pages, nil)
	go s.Serve(l)
	defer s.Close()
	conn, err := l.Dial()
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Hour)))
	_, err = io.WriteString(conn, text)
	require.NoError(t, err)
	got, err := io.ReadAll(conn)
	require.NoError(t, err)
	return string(got)
}

func TestMetricsServer_ClosesSilentConnections(t *testing.T) {
	for name, c := range map[string]struct {
		sent string
		kept time.Duration
	}{
		"before a request":   {"", 5 * time.Second},
		"within the headers": {"GET /metrics HTTP/1.1\r\n", 5 * time.Second},
		"after a request":    {"GET /metrics HTTP/1.1\r\nHost: member\r\n\r\n", 2 * time.Minute},
		"within a body":      {"GET /metrics HTTP/1.1\r\nHost: member\r\nContent-Length: 9\r\n\r\n", 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				exchange(t, http.NotFoundHandler(), c.sent)
				require.Equal(t, c.kept, time.Since(began).Truncate(time.Second))
			})
		})
	}
}

func TestMetricsServer_LetsAProfileTakeItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-time.After(10 * time.Minute):
				io.WriteString(w, "profile")
			case <-r.Context().Done():
			}
		})
		got := exchange(t, slow, "GET / HTTP/1.0\r\n\r\n")
		require.Contains(t, got, "profile")
	})
}
