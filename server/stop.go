package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd.alt/internal/replica"
	"etcd.alt/internal/state"
	"etcd.alt/internal/store"
)

// errRemoved ends a member that was removed from the cluster.
var errRemoved = errors.New("this member was removed from the cluster")

// Failed returns a channel with the reason why the member cannot continue. The caller must
// still call Close.
func (m *Member) Failed() <-chan error { return m.failed }

func (m *Member) fail(err error) {
	m.abandon(err)
	if !errors.Is(err, state.ErrRestart) { // no part has failed, so Close may take its time
		m.breaking.Do(func() { close(m.broken) })
	}
	select {
	case m.failed <- err:
	default:
	}
}

// ended returns the reason why the replica has ended by itself.
func (m *Member) ended() error {
	err := m.replica.Err()
	if errors.Is(err, replica.ErrRemoved) {
		return errRemoved
	}
	return err
}

// Close waits up to drainTimeout for running requests, and stops the member, in the reverse order of Start. It
// returns all errors. Acknowledged writes are on disk in any case. Further calls return the same result.
//
// If the member has failed, or a file outside the data directory does not answer, Close gives up with an error. The blocked
// part is closed when it continues.
func (m *Member) Close() error {
	m.closing.Do(func() { m.closed = awaitClose(m.close, m.broken) })
	return m.closed
}

// failedCloseTimeout limits the close of a member that has failed. The failed storage engine may hold its locks
// forever. Giving up loses no data, because the raft log has all writes.
const failedCloseTimeout = 2 * drainTimeout

// awaitClose runs shut on a goroutine, and returns its result. Once broken is closed, it waits for failedCloseTimeout.
func awaitClose(shut func() error, broken <-chan struct{}) error {
	closed := make(chan error, 1)
	go func() { closed <- shut() }()
	select {
	case err := <-closed:
		return err
	case <-broken:
	}
	select {
	case err := <-closed:
		return err
	case <-time.After(failedCloseTimeout):
		return fmt.Errorf("the member has failed, and did not close within %v", failedCloseTimeout)
	}
}

func (m *Member) close() error {
	var errs []error
	note := func(err error) {
		if err != nil {
			errs = append(errs, err)
		}
	}
	m.health.serving.Store(false) // first, because the metrics ports stay open while clients drain
	m.giveAway()
	// A client that loses its stream tries again at once. It moves to another member only if it cannot connect.
	if m.rpc != nil {
		m.rpc.StopAccepting()
	}
	if m.service != nil {
		m.service.Drain()
	}
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if m.state != nil {
		defer context.AfterFunc(ctx, m.state.Data.StopCopies)() // Shutdown waits for the handlers even after ctx
	}
	if m.rpc != nil {
		if err := m.rpc.Shutdown(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			note(err)
		}
	}
	if m.metrics != nil {
		if err := m.metrics.Shutdown(ctx); err != nil {
			note(m.metrics.Close())
		}
	}
	if m.state != nil {
		m.state.Data.StopCopies()
	}
	if m.peers != nil {
		m.peers.close()
	}
	if m.peerPort != nil {
		note(m.peerPort.close())
	}
	m.listeners.close()
	close(m.stopTicks)
	if m.replica != nil {
		if err := m.replica.Close(); !errors.Is(err, replica.ErrRemoved) && !errors.Is(err, state.ErrRestart) { // Failed reports these
			note(err)
		}
	}
	m.background.Wait()
	if m.peerPort != nil {
		m.peerPort.wait()
	}
	if m.service != nil {
		m.service.Close()
	}
	if m.passwords != nil {
		m.passwords.Close()
	}
	if m.audit != nil {
		note(closeWithin(drainTimeout, "--audit-log", m.audit.Close))
	}
	if m.users != nil && m.users.Tokens != nil {
		note(closeWithin(drainTimeout, "a key file of --auth-token", func() error { m.users.Tokens.Close(); return nil }))
	}
	if m.state != nil {
		note(m.closeData())
	}
	return store.Join(errs...)
}

// closeWithin runs shut on a goroutine, and returns its result. After the timeout it returns an error with the name, and
// leaves the goroutine running. It is for files on other file systems, which may hang.
func closeWithin(timeout time.Duration, name string, shut func() error) error {
	closed := make(chan error, 1)
	go func() { closed <- shut() }()
	select {
	case err := <-closed:
		return err
	case <-time.After(timeout):
		return fmt.Errorf("%s has not answered for %v", name, timeout)
	}
}

// giveAway transfers leadership if this member leads and there is another voter. It waits for
// the next leader, for one election timeout at most. Then it waits for one heartbeat interval, which is at least a
// round trip: the member must relay the proposals that its followers have sent meanwhile.
func (m *Member) giveAway() {
	if m.replica == nil || !m.replica.Status().IsLeader || m.replica.CanReadLocally() {
		return
	}
	m.replica.TransferToBest()
	over := time.NewTimer(m.config.ElectionTimeout)
	defer over.Stop()
	look := time.NewTicker(giveAwayLook)
	defer look.Stop()
	for s := m.replica.Status(); s.IsLeader || s.Leader == 0; s = m.replica.Status() {
		select {
		case <-look.C:
		case <-over.C:
			m.logger.Warn("leadership transfer failed: no other member leads after an election timeout")
			return
		case <-m.replica.Done():
			return
		}
	}
	time.Sleep(m.config.HeartbeatInterval)
}

const giveAwayLook = 5 * time.Millisecond
