package peer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/leasepb"
)

// Paths of the lease endpoints. Only the leader knows the remaining time of a lease.
const (
	pathLeases         = "/leases"
	pathLeasesInternal = "/leases/internal"
	pathLeasesBatch    = "/leases/batch" // upstream and the first release lack it
)

// MaxRenewals limits the leases in one call of RenewLeases.
const MaxRenewals = 1000

// leaseBatch is the request and the response of pathLeasesBatch: a list of lease IDs, each with a TTL.
type leaseBatch = etcdserverpb.LeaseCheckpointRequest

// leaseMessage is a request or a response of the lease endpoints.
type leaseMessage interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}

const contentTypeProto = "application/protobuf"

// leaseTexts has the errors with a status and a text of their own.
var leaseTexts = []struct {
	err    *errs.Error
	status int
	text   string
}{
	{errs.LeaseNotFound, http.StatusNotFound, "lease not found"},
	{errs.TimeoutWaitAppliedIndex, http.StatusRequestTimeout, "waiting for node to catch up its applied index has timed out"},
}

func (m Management) serveRenew(w http.ResponseWriter, r *http.Request) {
	var ask etcdserverpb.LeaseKeepAliveRequest
	if !m.askedOfLease(w, r, &ask) {
		return
	}
	ttl, err := m.RenewLease(r.Context(), ask.ID)
	answerOfLease(w, &etcdserverpb.LeaseKeepAliveResponse{ID: ask.ID, TTL: ttl}, err)
}

func (m Management) serveRenewBatch(w http.ResponseWriter, r *http.Request) {
	var batch leaseBatch
	if !m.askedOfLease(w, r, &batch) {
		return
	}
	if len(batch.Checkpoints) > MaxRenewals {
		refuse(w, http.StatusRequestEntityTooLarge, "too many leases")
		return
	}
	ids := make([]int64, len(batch.Checkpoints))
	for i, one := range batch.Checkpoints {
		ids[i] = one.ID
	}
	ttls, err := m.RenewLeases(r.Context(), ids)
	for i, ttl := range ttls {
		batch.Checkpoints[i].Remaining_TTL = ttl
	}
	answerOfLease(w, &batch, err)
}

func (m Management) serveTimeToLive(w http.ResponseWriter, r *http.Request) {
	var ask leasepb.LeaseInternalRequest
	if !m.askedOfLease(w, r, &ask) {
		return
	}
	res, err := m.LeaseTimeToLive(r.Context(), ask.LeaseTimeToLiveRequest.GetID(), ask.LeaseTimeToLiveRequest.GetKeys())
	if err == nil {
		res.Header = &etcdserverpb.ResponseHeader{} // the asking member sets its fields
	}
	answerOfLease(w, &leasepb.LeaseInternalResponse{LeaseTimeToLiveResponse: res}, err)
}

// askedOfLease decodes a request into ask. If that fails, it responds with an error and returns false.
func (m Management) askedOfLease(w http.ResponseWriter, r *http.Request, ask leaseMessage) bool {
	if !allow(w, r, http.MethodPost) {
		return false
	}
	b, err := readBody(r.Body, maxAsk)
	switch {
	case errors.Is(err, errTooLong):
		refuse(w, http.StatusRequestEntityTooLarge, "request body too large")
	case err != nil:
		refuse(w, http.StatusBadRequest, "error reading body")
	case ask.UnmarshalVT(b) != nil:
		refuse(w, http.StatusBadRequest, "error unmarshalling request")
	default:
		return true
	}
	return false
}

func answerOfLease(w http.ResponseWriter, res leaseMessage, err error) {
	for _, known := range leaseTexts {
		if errors.Is(err, known.err) {
			refuse(w, known.status, known.text)
			return
		}
	}
	var b []byte
	if err == nil {
		b, err = res.MarshalVT()
	}
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	w.Header().Set("Content-Type", contentTypeProto)
	_, _ = w.Write(b)
}

// RenewLease asks the leader to renew a lease, and returns the TTL in seconds. After errors other
// than errs.LeaseNotFound and errs.TimeoutWaitAppliedIndex the call may be repeated at the
// current leader.
func (c *Client) RenewLease(ctx context.Context, url string, id int64) (ttl int64, err error) {
	var res etcdserverpb.LeaseKeepAliveResponse
	err = c.askOfLease(ctx, url, pathLeases, &etcdserverpb.LeaseKeepAliveRequest{ID: id}, &res, maxLeaseAnswer)
	return res.TTL, err
}

// RenewLeases asks the leader to renew up to MaxRenewals leases, and returns a TTL in seconds for each. A TTL of 0 leaves
// the result open: the caller must use RenewLease for that lease. If the leader lacks the endpoint, all TTLs are 0. After
// an error the call may be repeated at the current leader.
func (c *Client) RenewLeases(ctx context.Context, url string, ids []int64) ([]int64, error) {
	var ask, res leaseBatch
	for _, id := range ids {
		ask.Checkpoints = append(ask.Checkpoints, &etcdserverpb.LeaseCheckpoint{ID: id})
	}
	ttls := make([]int64, len(ids))
	switch err := c.askOfLease(ctx, url, pathLeasesBatch, &ask, &res, maxAsk); {
	case errors.Is(err, errNoEndpoint):
		return ttls, nil
	case err != nil:
		return nil, err
	case !slices.EqualFunc(res.Checkpoints, ids, func(one *etcdserverpb.LeaseCheckpoint, id int64) bool { return one.ID == id }):
		return nil, fmt.Errorf("peer: the answer of %s has other leases than the request", pathLeasesBatch)
	}
	for i, one := range res.Checkpoints {
		ttls[i] = one.Remaining_TTL
	}
	return ttls, nil
}

// LeaseTimeToLive asks the leader for the remaining time of a lease. Errors are those of RenewLease.
// The header is empty.
func (c *Client) LeaseTimeToLive(ctx context.Context, url string, id int64, keys bool) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
	var res leasepb.LeaseInternalResponse
	err := c.askOfLease(ctx, url, pathLeasesInternal,
		&leasepb.LeaseInternalRequest{LeaseTimeToLiveRequest: &etcdserverpb.LeaseTimeToLiveRequest{ID: id, Keys: keys}}, &res, maxLeaseAnswer)
	if err == nil && res.LeaseTimeToLiveResponse == nil {
		err = fmt.Errorf("peer: the answer of %s is empty", pathLeasesInternal)
	}
	return res.LeaseTimeToLiveResponse, err
}

// errNoEndpoint marks an answer with the status 404 that is not about a lease.
var errNoEndpoint = errors.New("unknown endpoint")

func (c *Client) askOfLease(ctx context.Context, url, path string, ask, res leaseMessage, most int64) error {
	body, err := ask.MarshalVT()
	if err != nil {
		return err
	}
	a, err := c.askBounded(ctx, http.MethodPost, url, path, http.Header{"Content-Type": {contentTypeProto}}, body, most)
	if err != nil {
		return err
	}
	for _, known := range leaseTexts {
		if a.status == known.status && strings.Contains(a.text(), known.text) { // a proxy may send the same status
			return known.err
		}
	}
	if a.status == http.StatusNotFound {
		return fmt.Errorf("%w: %w", a.failure(path), errNoEndpoint)
	}
	if a.status != http.StatusOK {
		return a.failure(path)
	}
	if err := res.UnmarshalVT(a.body); err != nil {
		return fmt.Errorf("peer: the answer of %s: %w", path, err)
	}
	return nil
}

// maxLeaseAnswer bounds an answer about a lease, which may have many keys.
const maxLeaseAnswer = 256 << 20
