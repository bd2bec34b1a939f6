package web

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
)

// incompleteLimit is the limit of uploads for the incomplete requests of a connection.
const incompleteLimit = 1 << 20

// uploads sends requests in pieces on one HTTP/2 connection.
type uploads struct {
	t       *testing.T
	address string
	client  *http.Client
	calls   sync.WaitGroup
}

func newUploads(t *testing.T) *uploads {
	u := &uploads{t: t, client: clients(t)["h2"]}
	u.address = serveWith(t, rpc.Options{Web: Gateway(4 << 20), Limits: rpc.Limits{PartialBytes: incompleteLimit / 4}, Methods: []rpc.Method{
		{Path: "/etcdserverpb.KV/Put", Inline: func(c *rpc.Call) { c.Reply(&etcdserverpb.PutResponse{}) }},
		{Path: "/etcdserverpb.Watch/Watch", Stream: watch},
	}})
	t.Cleanup(u.calls.Wait)
	require.Equal(t, http.StatusOK, u.put(4)) // opens the connection
	return u
}

func (u *uploads) post(ctx context.Context, path string, body io.Reader) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, "POST", "http://"+u.address+path, body)
	if err != nil {
		return nil, err
	}
	return u.client.Do(r)
}

// begin sends a put without the end of its key. The channel gets the status of the answer, or 0 after an error.
func (u *uploads) begin(size int) (rest *io.PipeWriter, answer <-chan int) {
	body, rest := io.Pipe()
	u.t.Cleanup(func() { rest.Close() })
	status := make(chan int, 1)
	u.calls.Go(func() {
		res, err := u.post(u.t.Context(), "/v3/kv/put", body)
		if err != nil {
			status <- 0
			return
		}
		res.Body.Close()
		status <- res.StatusCode
	})
	_, _ = io.WriteString(rest, `{"key":"`+strings.Repeat("A", size)) // a refusal closes the body
	return rest, status
}

func finish(rest *io.PipeWriter) {
	_, _ = io.WriteString(rest, `"}`)
	rest.Close()
}

func (u *uploads) put(size int) int {
	rest, answer := u.begin(size)
	finish(rest)
	return <-answer
}

func TestGateway_LimitsTheIncompleteRequestsOfAConnection(t *testing.T) {
	u := newUploads(t)
	first, answer := u.begin(incompleteLimit * 3 / 4)
	for range 10 {
		require.Equal(t, http.StatusOK, u.put(incompleteLimit/8), "a completed request does not count")
	}
	require.Equal(t, http.StatusTooManyRequests, u.put(incompleteLimit*3/4))
	require.Equal(t, http.StatusOK, u.put(incompleteLimit/8), "a refused request does not count")
	finish(first)
	require.Equal(t, http.StatusOK, <-answer)
	require.Equal(t, http.StatusOK, u.put(2*incompleteLimit), "a single request may exceed the limit")
}

func TestGateway_DoesNotCountAnAbandonedRequest(t *testing.T) {
	u := newUploads(t)
	first, answer := u.begin(incompleteLimit * 3 / 4)
	first.CloseWithError(io.ErrUnexpectedEOF)
	require.Zero(t, <-answer)
	require.Eventually(t, func() bool { return u.put(2*incompleteLimit) == http.StatusOK }, time.Minute, time.Millisecond)
}

func TestGateway_DoesNotCountTheEarlierRequestsOfAStream(t *testing.T) {
	u := newUploads(t)
	first, answer := u.begin(incompleteLimit / 4)
	request := `{"create_request":{"range_end":"` + strings.Repeat("A", incompleteLimit/4) + `"}}`
	res, err := u.post(t.Context(), "/v3/watch", strings.NewReader(strings.Repeat(request, 10)))
	require.NoError(t, err)
	defer res.Body.Close()
	n := 0
	for lines := bufio.NewScanner(res.Body); lines.Scan(); n++ {
		require.Contains(t, lines.Text(), `{"result":`)
	}
	require.Greater(t, n, 10)
	finish(first)
	require.Equal(t, http.StatusOK, <-answer)
}
