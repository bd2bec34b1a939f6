package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"go.uber.org/zap"
)

// peerHeaderTimeout bounds the time that another member takes to send the head of a request.
const peerHeaderTimeout = 5 * time.Second

// peerPort serves other members on the peer listeners. Requests wait until the data of this member is
// open. There is one exception: a member without data fails requests for the member list at once. The
// members of a new cluster start together and ask each other, so waiting would block them all.
type peerPort struct {
	server *http.Server
	cancel context.CancelFunc // ends the contexts of all requests
	busy   sync.RWMutex       // read-locked by each request; wait locks it and never unlocks
	once   sync.Once
	empty  chan struct{} // closed if the member has no data yet
	open   chan struct{} // closed when pages is set
	pages  http.Handler
}

// servePeers accepts connections of other members.
func (m *Member) servePeers() error {
	quiet, err := zap.NewStdLogAt(m.logger.Named("peer-http"), zap.DebugLevel)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &peerPort{cancel: cancel, empty: make(chan struct{}), open: make(chan struct{})}
	p.server = &http.Server{Handler: p, ReadHeaderTimeout: peerHeaderTimeout, ErrorLog: quiet, BaseContext: func(net.Listener) context.Context { return ctx }}
	m.peerPort = p
	for _, l := range m.listeners.peers {
		m.background.Go(func() {
			if err := p.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				m.fail(fmt.Errorf("serve %s: %w", l.Addr(), err))
			}
		})
	}
	return nil
}

// close closes all connections, and ends the contexts of their requests. Without the cancellation,
// the handler of a request with an unread body would not notice that its connection is closed.
func (p *peerPort) close() error {
	defer p.cancel()
	return p.server.Close()
}

// wait blocks until all running requests have ended. It is called once, after close and before the data is closed.
func (p *peerPort) wait() { p.busy.Lock() }

// hasNoData makes requests for the member list fail at once, until serve is called.
func (p *peerPort) hasNoData() { p.once.Do(func() { close(p.empty) }) }

// serve passes all waiting and future requests to pages.
func (p *peerPort) serve(pages http.Handler) {
	p.pages = pages
	close(p.open)
}

// ServeHTTP implements http.Handler.
func (p *peerPort) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !p.busy.TryRLock() {
		http.Error(w, "this member has stopped", http.StatusServiceUnavailable)
		return
	}
	defer p.busy.RUnlock()
	select {
	case <-p.open: // takes priority over p.empty
		p.pages.ServeHTTP(w, r)
		return
	default:
	}
	empty := p.empty
	if r.URL.Path != "/members" {
		empty = nil
	}
	select {
	case <-p.open:
		p.pages.ServeHTTP(w, r)
	case <-empty:
		http.Error(w, "this member has no data yet", http.StatusServiceUnavailable)
	case <-r.Context().Done():
	}
}
