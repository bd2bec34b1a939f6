package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

const (
	// pipelineWorkers is the number of concurrent posts to one member.
	pipelineWorkers = 4
	// largeAppend is the size above which later appends wait for the post of an append. On a slow link, large posts
	// would time out together. A small append would overtake the large one, and the member would reject it.
	largeAppend = 64 << 10
)

// pipeline posts messages one by one. Its goroutines end when the queue is empty.
type pipeline struct {
	link  *link
	queue *queue
	pace  *pace

	mu struct {
		sync.Mutex
		workers int
		large   bool // a large append is being posted
	}
}

func newPipeline(l *link) *pipeline {
	return &pipeline{link: l, queue: newQueue(pipelineMessages, l.t.cfg.queueBytes()), pace: newPace(l.t.timing.redial)}
}

// send queues the message, and returns false if there is no room.
//
// A heartbeat replaces a waiting one, and so do its response and an empty append. Each post takes a round trip, so on a long link
// they would otherwise fill the queue, and delay or displace the entries for a member that joins.
func (p *pipeline) send(m *raftpb.Message) bool {
	heartbeat := m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgHeartbeatResp
	if (heartbeat || m.GetType() == raftpb.MsgApp && len(m.Entries) == 0) && p.queue.replace(m) {
		return true
	}
	room := pipelineMessages
	if heartbeat { // appends that wait for a large one must not cost the leader its quorum
		room += pipelineWorkers
	}
	if !p.queue.pushWithin(m, room) {
		return false
	}
	p.mu.Lock()
	more := p.mu.workers < pipelineWorkers
	if more {
		p.mu.workers++
	}
	p.mu.Unlock()
	if more && !p.link.t.spawn(p.routinePost) {
		p.mu.Lock()
		p.mu.workers--
		p.mu.Unlock()
	}
	return true
}

func (p *pipeline) close() { p.link.lost(len(p.queue.close())) }

// errPausing is returned for a message that is dropped during the backoff after a failed post.
var errPausing = errors.New("the peer has refused the message before")

// next returns the next message for a worker, which has finished the previous one. If there is none, the worker must
// end. send counts the workers under the same lock, so that the last worker leaves no message behind.
func (p *pipeline) next(previous item) (item, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.large = p.mu.large && !isLargeAppend(previous)
	it, ok := p.queue.takeOne(p.mu.large)
	if !ok {
		p.mu.workers--
	}
	p.mu.large = p.mu.large || isLargeAppend(it)
	return it, ok
}

func isLargeAppend(it item) bool { return it.size > largeAppend && it.m.GetType() == raftpb.MsgApp }

// routinePost posts until no message is left for it.
func (p *pipeline) routinePost() {
	for it, ok := p.next(item{}); ok; it, ok = p.next(it) {
		if err := p.tryPost(it.m); err != nil {
			p.link.lost(1)
			if errors.Is(err, errRemoved) {
				p.link.t.cfg.Gone(p.link.id)
			}
			if p.link.ctx.Err() == nil && !errors.Is(err, errPausing) && p.link.saidLost.now() {
				p.link.log.Warn("failed to post message to peer", zap.Error(err))
			}
		}
		p.queue.done([]item{it})
	}
}

// tryPost posts the message, unless the backoff after a failed post is still running. A failure to connect
// starts no backoff: such an attempt costs little, and the member may come up at any time.
func (p *pipeline) tryPost(m *raftpb.Message) error {
	if p.pace.pausing() {
		return errPausing
	}
	err := p.post(m)
	if err == nil {
		p.pace.reset()
	} else if !unreachable(err) {
		p.pace.failed(p.link.t.timing.refusedMax)
	}
	return err
}

func (p *pipeline) post(m *raftpb.Message) error {
	l := p.link
	body, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(l.posting, l.t.timing.post)
	defer cancel()
	url := l.urls.get()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(url, "/")+"/raft", bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/protobuf")
	l.t.stamp(req.Header)
	resp, err := l.t.posts.Do(req)
	if err != nil {
		l.urls.failed(url)
		return err
	}
	defer discard(resp.Body)
	switch resp.StatusCode {
	case http.StatusNoContent:
		l.counts.sentBytes.Add(uint64(len(body)))
		return nil
	case http.StatusForbidden:
		if resp.Header.Get(headerCluster) == l.t.cluster { // otherwise the answer is from a proxy or another server
			return errRemoved
		}
	}
	l.urls.failed(url)
	return fmt.Errorf("answered %s", resp.Status)
}
