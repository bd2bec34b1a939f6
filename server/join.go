package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/version"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/member"
	"etcd.alt/internal/peer"
	"etcd.alt/internal/peerurl"
)

// joinTimeout bounds the time for the answers of the other members.
const joinTimeout = 20 * time.Second

// join asks the members of --initial-cluster for the member list, and finds this member in it. It fails if
// the lists have different IDs for this member.
func (m *Member) join(ctx context.Context, named []member.Member, self member.Member) (datadir.Beginning, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	urls := peerurl.NewComparer(net.DefaultResolver.LookupNetIP)
	var lists []said
	var why []error
	var listed listedID
	client, err := m.bootstrapClient(0)
	if err != nil {
		return datadir.Beginning{}, err
	}
	defer client.Close()
	err = askOthers(ctx, client, named, self, func(s said) (patience time.Duration, err error) {
		own, err := urls.Find(ctx, peerURLsOf(s.members), self.PeerURLs)
		if own >= 0 && len(s.members[own].ClientURLs) > 0 && removedSince(ctx, client, &s, s.members[own].ID) {
			own, err = urls.Find(ctx, peerURLsOf(s.members), self.PeerURLs)
		}
		s.err = cmp.Or(s.err, err) // a list is used only if it has passed the checks below
		if err := m.checkNotStarted(s.members, func(p peer.Member) bool { return own >= 0 && p.ID == s.members[own].ID }); err != nil {
			return 0, err
		}
		if own >= 0 {
			if err := listed.note(s.url, s.members[own].ID); err != nil {
				return 0, err
			}
		}
		if s.err == nil && own >= 0 { // joining refuses another list, and its sender may still replay its log
			s.err = compatible(ctx, client, s.url)
		}
		if s.err != nil {
			why = append(why, s.err)
			return 0, nil
		}
		lists = append(lists, s)
		return newTimeout, nil // wait for the others: a lagging member may not know that this one has started
	})
	switch {
	case err != nil:
		return datadir.Beginning{}, err
	case len(lists) > 0:
		var first error
		for _, s := range lists { // a member that lags may not know this one yet
			begin, err := m.joining(ctx, urls, named, self, s.members, s.cluster)
			if err == nil {
				return begin, nil
			}
			first = cmp.Or(first, err)
		}
		return datadir.Beginning{}, errors.Join(first, errors.Join(why...))
	case len(why) == 0:
		return datadir.Beginning{}, errors.New("--initial-cluster names no other member to join")
	}
	return datadir.Beginning{}, fmt.Errorf("no member of --initial-cluster has answered with the members of the cluster: %w", errors.Join(why...))
}

// removedSince reports whether the sender of s no longer lists member id after the replay of its log. If so, it updates s.
// After an error it returns false. The wait is limited, so that the other members can still be checked within joinTimeout.
func removedSince(ctx context.Context, client *peer.Client, s *said, id uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, newTimeout)
	defer cancel()
	if _, err := client.ServerVersion(ctx, s.url); err != nil { // this request waits for the replay
		return false
	}
	members, cluster, err := client.Members(ctx, s.url)
	if err != nil || cluster != s.cluster || slices.ContainsFunc(members, func(p peer.Member) bool { return p.ID == id }) {
		return false
	}
	s.members = members
	return true
}

// listedID is the ID of this member in the member list from url.
type listedID struct {
	url string
	id  uint64
}

// note records the ID of this member in the list from url. It returns an error if an earlier list has another ID.
// A lagging member may still list a removed member with the same peer URLs, and the stored ID never changes.
func (l *listedID) note(url string, id uint64) error {
	if l.id != 0 && l.id != id {
		return fmt.Errorf("the members of --initial-cluster disagree on the ID of this member: %s lists it as %x, and %s lists it as %x; compare with `etcdctl member list`, and start this member again when the member with the outdated list has caught up or is stopped",
			l.url, l.id, url, id)
	}
	*l = listedID{url, id}
	return nil
}

// said is the member list of another member, or the error of the request.
type said struct {
	url     string
	members []peer.Member
	cluster uint64
	err     error
}

// bootstrapClient returns a client for the other members, for a member without data. The caller closes it.
func (m *Member) bootstrapClient(lookupWait time.Duration) (*peer.Client, error) {
	secure, err := m.config.peerClientTLS(m.logger.Named("peer-tls"))
	if err != nil {
		return nil, err
	}
	return peer.NewClient(peer.ClientConfig{TLS: secure, DialTimeout: m.config.peerDialTimeout(), LookupWait: lookupWait, LocalAddr: m.config.dialFrom()}), nil
}

// askOthers asks all other members for the member list, concurrently, and passes each answer to hear. It stops
// when all have answered or hear fails. The first non-zero patience that hear returns is a timeout for the
// remaining answers.
func askOthers(ctx context.Context, client *peer.Client, members []member.Member, self member.Member, hear func(said) (patience time.Duration, err error)) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // before the wait
	var urls []string
	for _, one := range members {
		if one.ID != self.ID {
			urls = append(urls, one.PeerURLs...)
		}
	}
	answers := make(chan said, len(urls))
	for _, url := range urls {
		asking.Go(func() {
			s := said{url: url}
			s.members, s.cluster, s.err = client.Members(ctx, url)
			answers <- s
		})
	}
	return hearAll(answers, len(urls), hear)
}

// hearAll passes up to n answers to hear, as askOthers describes. Answers that have arrived are passed after the timeout, too.
func hearAll(answers <-chan said, n int, hear func(said) (patience time.Duration, err error)) error {
	var over <-chan time.Time
	for late := false; n > 0 && (!late || len(answers) > 0); {
		select {
		case s := <-answers:
			n--
			patience, err := hear(s)
			if err != nil {
				return err
			}
			if patience > 0 && over == nil {
				over = time.After(patience)
			}
		case <-over:
			late = true
		}
	}
	return nil
}

// checkNotStarted returns an error if this member, which has no data, has started before. A member
// that has started has published its client URLs.
func (m *Member) checkNotStarted(members []peer.Member, self func(peer.Member) bool) error {
	for _, p := range members {
		if self(p) && len(p.ClientURLs) > 0 {
			return fmt.Errorf("member %x has already been bootstrapped, and its data is not in %s: remove it with `etcdctl member remove`, add it anew with `etcdctl member add`, and start it with --initial-cluster-state=existing",
				p.ID, m.config.directory())
		}
	}
	return nil
}

// joining compares --initial-cluster with the members of the cluster, and returns this member's ID and the
// cluster ID.
func (m *Member) joining(ctx context.Context, urls *peerurl.Comparer, named []member.Member, self member.Member, members []peer.Member, cluster uint64) (datadir.Beginning, error) {
	if cluster == 0 {
		return datadir.Beginning{}, errors.New("the members of --initial-cluster have answered without a cluster ID")
	}
	if len(named) != len(members) {
		return datadir.Beginning{}, fmt.Errorf("--initial-cluster has %d members and the cluster has %d: add this one with `etcdctl member add` first, and name all", len(named), len(members))
	}
	var own uint64
	for _, one := range named {
		i, err := urls.Find(ctx, peerURLsOf(members), one.PeerURLs)
		if err != nil {
			return datadir.Beginning{}, fmt.Errorf("compare the peer URLs of --initial-cluster with those of the cluster: %w", err)
		}
		if i < 0 {
			return datadir.Beginning{}, fmt.Errorf("--initial-cluster has %s=%s, and no member of the cluster has these peer URLs", one.Name, strings.Join(one.PeerURLs, ","))
		}
		if one.ID == self.ID {
			own = members[i].ID
		}
	}
	m.logger.Info("joining a cluster", zap.String("cluster-id", fmt.Sprintf("%x", cluster)), zap.String("member-id", fmt.Sprintf("%x", own)))
	return datadir.Beginning{Self: own, ClusterID: cluster}, nil
}

func peerURLsOf(members []peer.Member) [][]string {
	lists := make([][]string, len(members))
	for i, one := range members {
		lists[i] = one.PeerURLs
	}
	return lists
}

// downgradeTimeout bounds the request for the downgrade status, which needs a leader. A cluster that grows from
// one member to two has no leader until the second has joined.
const downgradeTimeout = time.Second

// compatible returns an error if this version cannot join the cluster.
func compatible(ctx context.Context, client *peer.Client, url string) error {
	decided, err := clusterVersionOf(ctx, client, url)
	if err != nil {
		return err
	}
	own, _ := version.Parse(version.Server)
	asking, cancel := context.WithTimeout(ctx, downgradeTimeout)
	defer cancel()
	if down, err := client.DowngradeEnabled(asking, url); err == nil && down {
		if decided.Major != own.Major || decided.Minor != own.Minor+1 {
			return fmt.Errorf("%s: the cluster is being downgraded from version %s; this member cannot join it", url, decided)
		}
		return nil
	}
	if decided.Less(oldest) || own.Less(decided) {
		return fmt.Errorf("%s: the cluster has version %s, and this member is %s", url, decided, version.Server)
	}
	return nil
}

// clusterVersionOf returns the version of the cluster. A new cluster has none for its first seconds:
// clusterVersionOf waits for it until ctx ends.
func clusterVersionOf(ctx context.Context, client *peer.Client, url string) (version.Number, error) {
	for {
		theirs, err := client.ServerVersion(ctx, url)
		if err != nil {
			return version.Number{}, err
		}
		if decided, ok := version.Parse(theirs.Cluster); ok {
			return decided, nil
		}
		select {
		case <-time.After(versionPause):
		case <-ctx.Done():
			return version.Number{}, fmt.Errorf("%s: the cluster has no version yet (%s)", url, theirs.Cluster)
		}
	}
}

// versionPause is the polling interval for the version of a cluster that has none yet.
const versionPause = 100 * time.Millisecond
