package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"etcd.alt/api/errs"
)

// ClientConfig has the settings of a Client.
type ClientConfig struct {
	// TLS returns the settings for the next dial of an https URL; the dialer may modify them. Nil means the
	// system's certificate authorities. If the settings have a ServerName, it is used for all members.
	TLS         func() *tls.Config
	DialTimeout time.Duration // timeout for connecting to one address; 2 s when 0
	// LookupWait, unless 0, ends a call that still waits for DNS after this time, with a *net.DNSError. The lookup
	// continues, and its connection serves a later call.
	LookupWait time.Duration
	// LocalAddr is the address from which members are dialed. The zero value leaves the
	// choice to the system.
	LocalAddr netip.Addr
	// ClusterID is the cluster that answers must come from; 0 accepts any.
	ClusterID uint64
}

// Client calls the Management endpoints of other members. The members may run upstream's etcd. Each call goes to
// one URL and lasts no longer than its context. Any number of goroutines may use a Client. If
// ClientConfig.ClusterID is set, a call that another cluster answers fails with errs.ClusterIDMismatch.
type Client struct {
	http    *http.Client
	leases  atomic.Pointer[leasePools]
	cluster uint64
	bulk    time.Duration // bounds each read of a state

	lookupWait time.Duration
}

// NewClient returns a Client. It does not connect until the first call.
func NewClient(cfg ClientConfig) *Client {
	if cfg.DialTimeout == 0 {
		cfg.DialTimeout = 2 * time.Second
	}
	c := &Client{http: dialer{tls: cfg.TLS, timeout: cfg.DialTimeout, local: cfg.LocalAddr}.client(0, usual.post), cluster: cfg.ClusterID, bulk: usual.bulk}
	c.lookupWait = cfg.LookupWait
	c.leases.Store(&leasePools{})
	return c
}

// Close closes idle connections.
func (c *Client) Close() {
	c.http.CloseIdleConnections()
	c.leases.Load().closeIdle()
}

// maxAnswer bounds the answers of all endpoints except the lease endpoints (maxLeaseAnswer, maxAsk) and pathState (no
// limit).
const maxAnswer = 4 << 20

// answer is the answer to a request.
type answer struct {
	status  int
	cluster uint64 // 0 if the response has no cluster ID header
	body    []byte
}

// text returns the body without the space around it.
func (a *answer) text() string { return strings.TrimSpace(string(a.body)) }

// Members returns the members of the cluster and its ID, as the asked member knows them.
func (c *Client) Members(ctx context.Context, url string) ([]Member, uint64, error) {
	a, err := c.ask(ctx, http.MethodGet, url, "/members", nil, nil)
	if err != nil {
		return nil, 0, err
	}
	var members []Member
	if err := a.decode("/members", &members); err != nil {
		return nil, 0, err
	}
	return members, a.cluster, nil
}

// ServerVersion returns the versions of the member.
func (c *Client) ServerVersion(ctx context.Context, url string) (Versions, error) {
	a, err := c.ask(ctx, http.MethodGet, url, "/version", nil, nil)
	if err != nil {
		return Versions{}, err
	}
	var v Versions
	err = a.decode("/version", &v)
	return v, err
}

// Promote asks the leader to make a learner a voter, and returns the members after the promotion.
// authorization is forwarded from the client that requested the promotion. Errors: errs.Timeout and those of
// promoteTexts.
func (c *Client) Promote(ctx context.Context, url string, id uint64, authorization string) ([]Member, error) {
	h := http.Header{}
	if authorization != "" {
		h.Set("Authorization", authorization)
	}
	a, err := c.ask(ctx, http.MethodPost, url, "/members/promote/"+strconv.FormatUint(id, 10), h, nil)
	if err != nil {
		return nil, err
	}
	if a.status == http.StatusRequestTimeout {
		return nil, errs.Timeout
	}
	for _, known := range promoteTexts {
		if a.status == known.status && strings.Contains(a.text(), known.text) {
			return nil, known.err
		}
	}
	var members []Member
	err = a.decode("/members/promote", &members)
	return members, err
}

// HashKV returns the hash of the member's keys up to a revision. Errors: errs.Compacted,
// errs.FutureRev, errs.ClusterIDMismatch.
func (c *Client) HashKV(ctx context.Context, url string, revision int64) (Hash, error) {
	h := http.Header{"Content-Type": {"application/json"}}
	if c.cluster != 0 {
		h.Set(headerCluster, formatID(c.cluster))
	}
	body, err := json.Marshal(hashRequest{revision})
	if err != nil {
		return Hash{}, err
	}
	a, err := c.ask(ctx, http.MethodGet, url, "/members/hashkv", h, body)
	if err != nil {
		return Hash{}, err
	}
	switch a.status {
	case http.StatusPreconditionFailed:
		return Hash{}, errs.ClusterIDMismatch
	case http.StatusBadRequest:
		for known, text := range hashTexts {
			if strings.Contains(a.text(), text) {
				return Hash{}, known
			}
		}
	}
	var out hashed
	if err := a.decode("/members/hashkv", &out); err != nil {
		return Hash{}, err
	}
	return Hash{Current: out.Header.Revision, Hash: out.Hash, CompactRevision: out.CompactRevision, Revision: out.HashRevision}, nil
}

// DowngradeEnabled reports whether a downgrade is under way.
func (c *Client) DowngradeEnabled(ctx context.Context, url string) (bool, error) {
	a, err := c.ask(ctx, http.MethodGet, url, "/downgrade/enabled", nil, nil)
	if err != nil {
		return false, err
	}
	if a.status != http.StatusOK {
		return false, a.failure("/downgrade/enabled")
	}
	enabled, err := strconv.ParseBool(a.text())
	if err != nil {
		return false, fmt.Errorf("peer: /downgrade/enabled answered %.64q", a.text())
	}
	return enabled, nil
}

// ask sends a request and reads the whole answer.
func (c *Client) ask(ctx context.Context, method, url, path string, h http.Header, body []byte) (*answer, error) {
	return c.askBounded(ctx, method, url, path, h, body, maxAnswer)
}

// askBounded is like ask, but limits the answer to the number of bytes given by most.
func (c *Client) askBounded(ctx context.Context, method, url, path string, h http.Header, body []byte, most int64) (*answer, error) {
	if c.lookupWait > 0 {
		limited, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		ctx = withLookupTimeout(limited, c.lookupWait, cancel)
	}
	var content io.Reader
	if body != nil {
		content = bytes.NewReader(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(url, "/")+path, content)
	if err != nil {
		return nil, fmt.Errorf("peer: %w", err)
	}
	maps.Copy(req.Header, h)
	resp, err := c.do(path, req)
	if err != nil {
		return nil, fmt.Errorf("peer: %w", err)
	}
	defer discard(resp.Body)
	a := &answer{status: resp.StatusCode}
	if s := resp.Header.Get(headerCluster); s != "" {
		if a.cluster, err = parseID(s); err != nil {
			return nil, fmt.Errorf("peer: %s answered with the cluster ID %.64q", path, s)
		}
	}
	if c.cluster != 0 && a.cluster != 0 && a.cluster != c.cluster {
		return nil, errs.ClusterIDMismatch
	}
	if a.body, err = readBody(resp.Body, most); err != nil {
		return nil, fmt.Errorf("peer: read the answer of %s: %w", path, err)
	}
	return a, nil
}

// decode decodes the JSON of an answer with status 200.
func (a *answer) decode(path string, out any) error {
	if a.status != http.StatusOK {
		return a.failure(path)
	}
	if err := json.Unmarshal(a.body, out); err != nil {
		return fmt.Errorf("peer: the answer of %s: %w", path, err)
	}
	return nil
}

func (a *answer) failure(path string) error {
	return fmt.Errorf("peer: %s answered %d: %.256s", path, a.status, a.text())
}
