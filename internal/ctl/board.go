package ctl

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/client"
)

// board collects the figures of all members for top.
type board struct {
	t        *tool
	patience time.Duration // how long a member has to answer
	client   *client.Client
	given    []string          // --endpoints
	reached  map[uint64]string // by member ID, the entry of --endpoints at which it answered
	members  []*client.Member  // as last listed
	known    map[string]*known // by endpoint
	looks    int
	answered bool // at least one member answered the last poll
}

// known is the state of an endpoint that the board keeps between polls.
type known struct {
	scraper *scraper
	at      time.Time
	metrics families
}

// The states of a member.
const (
	stateLeader   = "leader"
	stateFollower = "follower"
	stateLearner  = "learner"
	stateDown     = "down"
	stateUnknown  = "-" // Status failed, but the member is not down; e.g. permission denied
)

// topRow has the figures of a member. Those that are not known are nil.
type topRow struct {
	Name     string   `json:"name,omitempty"`
	ID       any      `json:"id,omitempty"`
	Endpoint string   `json:"endpoint"`
	State    string   `json:"state"`
	Requests *float64 `json:"requests_per_second,omitempty"`
	Latency  *float64 `json:"latency_seconds,omitempty"` // 99th percentile
	Index    *float64 `json:"raft_applied_index,omitempty"`
	Lag      *float64 `json:"lag,omitempty"` // highest commit index of all members, minus Index
	Size     *float64 `json:"db_size,omitempty"`
	Quota    *float64 `json:"quota_used,omitempty"` // used fraction of the quota
	Watchers *float64 `json:"watchers,omitempty"`
	Memory   *float64 `json:"memory,omitempty"`
	Errors   []string `json:"errors,omitempty"`

	committed uint64
}

// newBoard returns a board. pause is the refresh interval, from which it derives the timeout of requests.
func newBoard(t *tool, c *client.Client, endpoints []string, pause time.Duration) *board {
	patience := min(max(time.Second, pause/2), t.global.commandTimeout)
	return &board{t: t, patience: patience, client: c, given: endpoints, reached: map[uint64]string{}, known: map[string]*known{}}
}

func (b *board) close() {
	for _, k := range b.known {
		k.scraper.close()
	}
}

// look polls all members and returns a row for each.
func (b *board) look(ctx context.Context) []*topRow {
	within := func(do func(context.Context)) {
		ctx, cancel := context.WithTimeout(ctx, b.patience)
		defer cancel()
		do(ctx)
	}
	if b.looks++; b.looks == 1 {
		within(b.findGiven)
	}
	within(func(ctx context.Context) {
		if list, err := b.client.MemberList(ctx, client.WithSerializable()); err == nil {
			b.members = list.Members
		}
	})
	var rows []*topRow
	for _, m := range b.members {
		row := &topRow{Name: m.Name, ID: b.t.numberOrHex(m.ID), Endpoint: b.reached[m.ID]}
		if row.Endpoint == "" && len(m.ClientURLs) > 0 {
			row.Endpoint = m.ClientURLs[0]
		}
		rows = append(rows, row)
	}
	if len(b.members) == 0 { // the list was refused, or no member has answered
		for _, e := range b.given {
			rows = append(rows, &topRow{Endpoint: e})
		}
	}
	within(func(ctx context.Context) { b.ask(ctx, rows) })
	return rows
}

// findGiven finds the members at --endpoints. The URLs that members publish may not be reachable from here.
func (b *board) findGiven(ctx context.Context) {
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, e := range b.given {
		asking.Go(func() {
			if s, err := b.client.Status(ctx, e); err == nil {
				mu.Lock()
				defer mu.Unlock()
				b.reached[s.Header.GetMemberId()] = e
			}
		})
	}
	asking.Wait()
}

// ask fills the rows concurrently from each member's status and metrics.
func (b *board) ask(ctx context.Context, rows []*topRow) {
	var asking sync.WaitGroup
	for _, r := range rows {
		if r.Endpoint == "" { // an added member that has not started
			r.State, r.Errors = stateDown, []string{"not started"}
			continue
		}
		k := b.known[r.Endpoint]
		if k == nil {
			s, err := b.t.scraper(r.Endpoint)
			if err != nil {
				r.State, r.Errors = stateDown, []string{err.Error()}
				continue
			}
			k = &known{scraper: s}
			b.known[r.Endpoint] = k
		}
		asking.Go(func() { r.readStatus(ctx, b.client) })
		asking.Go(func() { k.measure(ctx, r) })
	}
	asking.Wait()
	newest, answered := uint64(0), false
	for _, r := range rows {
		newest, answered = max(newest, r.committed), answered || r.State != stateDown
	}
	b.answered = answered
	for _, r := range rows {
		if r.Index != nil {
			r.Lag = new(max(float64(newest)-*r.Index, 0))
		}
	}
}

// readStatus fills the row from Maintenance.Status.
func (r *topRow) readStatus(ctx context.Context, c *client.Client) {
	s, err := c.Status(ctx, r.Endpoint)
	if err != nil {
		r.State, r.Errors = stateUnknown, []string{err.Error()}
		if code := status.Code(err); errors.Is(err, context.DeadlineExceeded) || code == codes.DeadlineExceeded || code == codes.Unavailable {
			r.State, r.Errors = stateDown, []string{"no answer"}
		}
		return
	}
	switch id := s.Header.GetMemberId(); {
	case s.IsLearner:
		r.State = stateLearner
	case s.Leader == id:
		r.State = stateLeader
	default:
		r.State = stateFollower
	}
	r.committed = s.RaftIndex
	r.Index, r.Size, r.Errors = new(float64(cmp.Or(s.RaftAppliedIndex, s.RaftIndex))), new(float64(s.DbSize)), s.Errors
	if s.DbSizeQuota > 0 {
		r.Quota = new(float64(cmp.Or(s.DbSizeInUse, s.DbSize)) / float64(s.DbSizeQuota))
	}
}

// measure fills the row from the member's metrics. Rate and latency cover the time since the previous poll.
func (k *known) measure(ctx context.Context, r *topRow) {
	now, err := k.scraper.scrape(ctx)
	if err != nil {
		k.metrics = nil
		return
	}
	before, at := k.metrics, k.at
	k.metrics, k.at = now, time.Now()
	if n, ok := now.sum("etcd_debugging_mvcc_watcher_total", "", ""); ok {
		r.Watchers = new(n)
	}
	if n, ok := now.sum("process_resident_memory_bytes", "", ""); ok {
		r.Memory = new(n)
	}
	if before == nil {
		return
	}
	if n, ok := now.requests(); ok {
		if last, _ := before.requests(); n >= last { // otherwise the member has restarted
			r.Requests = new((n - last) / k.at.Sub(at).Seconds())
		}
	}
	for _, name := range []string{"etcd_server_request_duration_seconds", "grpc_server_handling_seconds"} {
		if n, ok := quantile(0.99, before.buckets(name), now.buckets(name)); ok {
			r.Latency = new(n)
			break
		}
	}
}

// requests returns the number of unary calls, except those of the Maintenance and Cluster services.
func (f families) requests() (n float64, ok bool) {
	for _, m := range f["grpc_server_started_total"].GetMetric() {
		service := labelOf(m, "grpc_service")
		if labelOf(m, "grpc_type") == "unary" && !strings.HasSuffix(service, ".Maintenance") && !strings.HasSuffix(service, ".Cluster") {
			n += m.GetCounter().GetValue()
			ok = true
		}
	}
	return n, ok
}

// buckets returns the cumulative counts of a family's histograms, by upper bound.
func (f families) buckets(name string) map[float64]float64 {
	all := map[float64]float64{}
	for _, m := range f[name].GetMetric() {
		if kind := labelOf(m, "grpc_type"); kind != "" && kind != "unary" {
			continue
		}
		for _, b := range m.GetHistogram().GetBucket() {
			all[b.GetUpperBound()] += float64(b.GetCumulativeCount())
		}
	}
	return all
}

// quantile estimates the q-quantile of the observations between two scrapes. Like Prometheus, it interpolates linearly
// within a bucket. ok is false without observations.
func quantile(q float64, before, now map[float64]float64) (value float64, ok bool) {
	bounds := slices.Sorted(maps.Keys(now))
	if len(bounds) == 0 {
		return 0, false
	}
	since := func(bound float64) float64 { return now[bound] - before[bound] }
	total := since(bounds[len(bounds)-1])
	if total <= 0 {
		return 0, false
	}
	lower, below := 0.0, 0.0
	for _, bound := range bounds {
		n := since(bound)
		if n >= q*total {
			if math.IsInf(bound, 1) {
				return lower, true
			}
			return lower + (bound-lower)*(q*total-below)/(n-below), true
		}
		lower, below = bound, n
	}
	return lower, true
}
