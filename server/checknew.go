package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"go.uber.org/zap"

	"etcd.alt/internal/member"
	"etcd.alt/internal/peer"
)

// newTimeout is how long a member waits for others to report that it has started before, unless DNS is slow. Requests to
// closed ports, unknown names and members without data fail early, without this delay.
const newTimeout = 10 * time.Second

// checkNew asks the other members of a new cluster whether this one has started before. If it has,
// it has lost its data and its votes, and must not vote again. A member that does not answer is
// assumed not to have seen this one start.
func (m *Member) checkNew(ctx context.Context, members []member.Member, self member.Member) error {
	// One slow lookup must not delay the next requests to the other members.
	client, err := m.bootstrapClient(m.config.peerDialTimeout())
	if err != nil {
		return err
	}
	defer client.Close()
	var ids []uint64
	for _, one := range members {
		ids = append(ids, one.ID)
	}
	cluster := member.ClusterID(ids)
	return m.askUntilAnswered(ctx, func(ctx context.Context) (r round, err error) {
		err = askOthers(ctx, client, members, self, func(s said) (time.Duration, error) {
			r.answered = r.answered || s.cluster == cluster && len(s.members) > 0
			r.note(s.err)
			if err := checkFounder(s, cluster, self); err != nil {
				return 0, err
			}
			// A common ID shows a common token. With another token, a new cluster may replace one that still runs.
			sameToken := slices.ContainsFunc(s.members, func(p peer.Member) bool { return slices.Contains(ids, p.ID) })
			return 0, m.checkNotStarted(s.members, func(p peer.Member) bool { return p.ID == self.ID || sameToken && sharesURL(p, self) })
		})
		return r, err
	})
}

// checkFounder returns an error if a member list shows that self is no first member of the cluster with that ID. Two such
// members would form an empty cluster beside the existing one.
func checkFounder(s said, cluster uint64, self member.Member) error {
	if len(s.members) == 0 || slices.ContainsFunc(s.members, func(p peer.Member) bool { return p.ID == self.ID }) {
		return nil
	}
	added := slices.ContainsFunc(s.members, func(p peer.Member) bool { return p.Name == "" && sharesURL(p, self) })
	switch {
	case added:
		return fmt.Errorf("--initial-cluster-state is new, but the cluster at %s has added this member: start it with --initial-cluster-state=existing", s.url)
	case s.cluster == cluster:
		return fmt.Errorf("--initial-cluster-state is new, but the cluster at %s has removed this member: add it anew with `etcdctl member add`, and start it with --initial-cluster-state=existing", s.url)
	}
	return nil
}

// sharesURL reports whether a listed member has a peer URL of self. Such a member has another ID than self if it was
// added later, or if its URLs were updated.
func sharesURL(listed peer.Member, self member.Member) bool {
	return slices.ContainsFunc(listed.PeerURLs, func(url string) bool { return slices.Contains(self.PeerURLs, url) })
}

// round is the result of one request to each other member.
type round struct {
	answered  bool  // a member of this cluster with data has answered
	temporary error // an error that may be temporary
	slowDNS   bool  // a lookup has timed out
}

// note records the error of a request if it is a timeout, or a failure of a DNS server.
func (r *round) note(err error) {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		if lookup.Temporary() {
			r.temporary, r.slowDNS = err, r.slowDNS || lookup.Timeout()
		}
	} else if network, ok := errors.AsType[net.Error](err); ok && network.Timeout() || errors.Is(err, context.DeadlineExceeded) {
		r.temporary = err
	}
}

// askUntilAnswered repeats ask for newTimeout while its rounds have no answer and a temporary error. It waits longer for
// DNS, because the member's streams do so, too, and the member could then vote.
func (m *Member) askUntilAnswered(ctx context.Context, ask func(context.Context) (round, error)) error {
	for began, logged := time.Now(), false; ; {
		limited, cancel := context.WithTimeout(ctx, newTimeout)
		r, err := ask(limited)
		cancel()
		if err != nil || r.answered || r.temporary == nil {
			return err
		}
		limit := newTimeout
		if r.slowDNS {
			limit += peer.LookupTimeout
		}
		waited := time.Since(began)
		if waited >= limit || !pause(ctx) {
			m.logger.Warn("cannot check whether this member has already been bootstrapped: no member with data has answered", zap.Error(r.temporary))
			return nil
		}
		if waited >= newTimeout && !logged {
			logged = true
			m.logger.Warn("waiting for DNS, to check whether this member has already been bootstrapped", zap.Error(r.temporary))
		}
	}
}
