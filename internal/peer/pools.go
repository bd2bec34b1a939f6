package peer

import (
	"context"
	"errors"
	"net/http"
)

// leaseBuffer is the size of the read buffer and of the write buffer of a connection for leases.
const leaseBuffer = 4 << 10

// leasePools has the connections for the lease endpoints. Each endpoint has its own pool, because the renewal of an
// expired lease blocks until the revocation. It must not delay batches or requests for the remaining time.
type leasePools struct {
	limit  int
	byPath map[string]*http.Client
}

// LimitLeaseConnections limits the connections to one URL for all lease endpoints together, and keeps as many open for
// reuse. Each endpoint gets at least one. Further calls wait for a connection. Calls in progress keep the earlier limit.
func (c *Client) LimitLeaseConnections(limit int) {
	if c.leases.Load().limit == limit {
		return
	}
	c.leases.Swap(&leasePools{limit, map[string]*http.Client{
		pathLeasesBatch:    c.newPool(batchConnections(limit)),
		pathLeases:         c.newPool(limit * 2 / 5),
		pathLeasesInternal: c.newPool(limit * 2 / 5),
	}}).closeIdle()
}

// BatchConnections returns the limit of the connections to one URL for batches of renewals.
func (c *Client) BatchConnections() int { return batchConnections(c.leases.Load().limit) }

func batchConnections(limit int) int { return max(limit/5, 1) }

// newPool returns a copy of c.http with its own connections, at most size for each host.
func (c *Client) newPool(size int) *http.Client {
	tr := c.http.Transport.(*http.Transport).Clone()
	tr.MaxConnsPerHost, tr.MaxIdleConnsPerHost = max(size, 1), max(size, 1)
	tr.ReadBufferSize, tr.WriteBufferSize = leaseBuffer, leaseBuffer
	pool := *c.http
	pool.Transport = tr
	return &pool
}

// do sends a request over the connections for its endpoint. A failure or a timeout closes the idle connections of a lease
// pool. They may be dead too, and each of them would fail another request.
func (c *Client) do(path string, req *http.Request) (*http.Response, error) {
	pool := c.leases.Load().byPath[path]
	if pool == nil {
		return c.http.Do(req)
	}
	resp, err := pool.Do(req)
	if err != nil && !errors.Is(req.Context().Err(), context.Canceled) {
		pool.CloseIdleConnections()
	}
	return resp, err
}

func (p *leasePools) closeIdle() {
	for _, pool := range p.byPath {
		pool.CloseIdleConnections()
	}
}
