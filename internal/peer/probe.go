package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
)

// probed is the answer to a probe.
type probed struct {
	OK  bool
	Now time.Time
}

// maxSkew is the clock difference above which a warning is logged.
const maxSkew = time.Second

// routineProbe measures the round trip to the member.
func (l *link) routineProbe() {
	tick := time.NewTicker(l.t.timing.probe)
	defer tick.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-tick.C:
		}
		l.probeAll()
	}
}

// probeAll probes each URL of the member. If the URL in use fails, one that answers takes its place. Connected streams do not
// notice such a failure, because they dial no URL.
func (l *link) probeAll() {
	var answered, failed []string
	for _, url := range l.urls.all() {
		took, skew, err := l.probe(l.ctx, url)
		if err != nil { // if all URLs fail, the streams log that
			failed = append(failed, url)
			continue
		}
		answered = append(answered, url)
		l.counts.roundTrip.observe(took)
		if skew.Abs() > maxSkew && l.saidSkew.now() {
			l.log.Warn("the peer's clock differs", zap.Duration("ahead", skew))
		}
	}
	if len(answered) > 0 && slices.Contains(failed, l.urls.get()) {
		l.urls.reached(answered[0])
	}
}

// awaitSilence probes a URL until it has not answered for timing.bulk, or ctx ends.
func (l *link) awaitSilence(ctx context.Context, url string) {
	for last := time.Now(); time.Since(last) < l.t.timing.bulk; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(l.t.timing.probe):
		}
		_, _, err := l.probe(ctx, url)
		if _, silent := errors.AsType[net.Error](err); !silent { // an HTTP error status is an answer, too
			last = time.Now()
		}
	}
}

// probe returns the round trip, and the least difference by which the member's clock is ahead.
func (l *link) probe(ctx context.Context, url string) (took, skew time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, l.t.timing.post)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(url, "/")+"/raft/probing", nil)
	if err != nil {
		return 0, 0, err
	}
	began := time.Now()
	resp, err := l.t.posts.Do(req)
	if err != nil {
		return 0, 0, err
	}
	defer discard(resp.Body)
	var p probed
	if resp.StatusCode != http.StatusOK {
		return 0, 0, fmt.Errorf("answered %s", resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1024)).Decode(&p); err != nil {
		return 0, 0, err
	}
	took = time.Since(began)
	return took, leastSkew(p.Now.Sub(began), took), nil
}

// leastSkew returns the smallest clock difference that explains an answer. stamp is the time in the answer, counted from the
// start of the probe. The member may have read its clock at any moment of the probe: handshakes delay only the request.
func leastSkew(stamp, took time.Duration) time.Duration { return stamp - min(max(stamp, 0), took) }

func serveProbe(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_ = json.NewEncoder(w).Encode(probed{OK: true, Now: time.Now().UTC()})
}
