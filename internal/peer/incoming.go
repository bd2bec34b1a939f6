package peer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

// Reasons for which a member refuses a stream.
var (
	errRemoved         = errors.New("the member has been permanently removed from the cluster")
	errClusterMismatch = errors.New("cluster ID mismatch")
)

// routineRead keeps one stream of the member's messages connected.
func (l *link) routineRead(k kind) {
	pace := l.paces[k]
	for l.ctx.Err() == nil {
		url := l.urls.get()
		ctx, cancel := context.WithCancelCause(l.ctx)
		if len(l.urls.all()) > 1 { // another URL may work at once
			ctx = withLookupTimeout(ctx, l.t.cfg.DialTimeout, cancel)
		}
		body, err := l.dial(ctx, url, k)
		if err == nil {
			l.urls.reached(url)
			began := time.Now()
			err = l.read(k, body)
			if time.Since(began) > l.t.timing.redialMax {
				pace.reset() // the stream was good
			}
		} else {
			l.urls.failed(url)
		}
		cancel(nil)
		if l.ctx.Err() != nil {
			return
		}
		if errors.Is(err, errRemoved) {
			l.t.cfg.Gone(l.id)
		}
		if l.saidLost.now() {
			l.log.Warn("no stream from a peer", zap.Stringer("stream", k), zap.String("url", url), zap.Error(err))
		}
		pace.failed(l.t.timing.longestPause(err))
		if !pace.wait(l.ctx) {
			return
		}
	}
}

// dial asks the member for a stream.
func (l *link) dial(ctx context.Context, url string, k kind) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(url, "/")+streamPaths[k]+"/"+formatID(l.t.cfg.ID), nil)
	if err != nil {
		return nil, err
	}
	l.t.stamp(req.Header)
	req.Header.Set(headerTo, formatID(l.id))
	resp, err := l.t.streams.Do(req)
	if err != nil {
		return nil, err
	}
	if err := l.answered(resp); err != nil {
		discard(resp.Body)
		return nil, err
	}
	return resp.Body, nil
}

// answered checks the status and headers of the response to a request for a stream.
func (l *link) answered(resp *http.Response) error {
	cluster := resp.Header.Get(headerCluster)
	if cluster != "" && cluster != l.t.cluster {
		if l.saidMismatch.now() {
			l.log.Warn("request sent was ignored by remote peer due to cluster ID mismatch",
				zap.String("cluster-id", l.t.cluster), zap.String("peer-cluster-id", fmt.Sprintf("%.16s", cluster)), zap.Error(errClusterMismatch))
		}
		return errClusterMismatch
	}
	if resp.StatusCode == http.StatusGone && cluster != "" { // without the header, the answer is from a proxy or another server
		return errRemoved
	}
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 256))
		return fmt.Errorf("answered %s: %s", resp.Status, strings.TrimSpace(string(text)))
	}
	theirs, ok := parseRelease(resp.Header.Get(headerVersion))
	oldest, _ := parseRelease(minVersion)
	if !ok || theirs.before(oldest) {
		return fmt.Errorf("version %q has no such stream", resp.Header.Get(headerVersion))
	}
	l.format.Store(int32(formatOf(resp.Header)))
	return nil
}

// read delivers the messages of a stream until the stream ends, or has a message that
// must not be delivered.
func (l *link) read(k kind, body io.ReadCloser) (err error) {
	defer body.Close()
	l.states.Info("established TCP streaming connection with remote peer", zap.Stringer("stream", k))
	l.status.up()
	defer func() {
		if l.status.down() {
			l.counts.disconnects.Add(1)
			if l.ctx.Err() == nil {
				l.states.Warn("peer became inactive", zap.Stringer("stream", k), zap.Error(err))
			}
		}
	}()
	var d decoder
	if r := bufio.NewReaderSize(body, eager); k == streamMsgApp {
		d = &msgappDecoder{r: r, from: l.id, to: l.t.cfg.ID}
	} else {
		d = &messageDecoder{r: r}
	}
	for {
		m, n, err := d.decode()
		if err != nil {
			return err
		}
		if m == nil {
			l.t.heartbeatBytes.Add(uint64(n))
			continue
		}
		l.counts.receivedBytes.Add(uint64(n))
		if err := l.t.admit(l, l.id, m); err != nil {
			return err
		}
		l.deliver(m)
	}
}

// deliver delivers an admitted message. A dropped message is only counted, because raft tolerates
// message loss.
func (l *link) deliver(m *raftpb.Message) {
	if err := l.t.cfg.Deliver(m); err != nil {
		l.counts.receivedFailures.Add(1)
	}
}
