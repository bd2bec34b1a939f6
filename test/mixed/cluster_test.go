package mixed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/test/member"
)

// kind is the program that a member runs.
type kind int

const (
	ours kind = iota
	upstream
)

// cluster is three members, some of which run upstream's etcd. It belongs to the test's
// goroutine, except its clients and the fields of mu.
type cluster struct {
	t        *testing.T
	binaries [2]string
	version  string // of upstream's binary, such as "3.6"
	kinds    []kind
	members  []*member.Member
	peerURLs []string
	ids      []uint64
	// clients has a client of the user root for each member, and some one of the user part.
	clients, some []*client.Client
	rng           *rand.Rand
	away          int // the stopped member, -1 for none

	mu struct {
		sync.Mutex
		acknowledged int64            // the newest revision in any answer
		leases       []client.LeaseID // the last granted leases, which may have ended
	}
	compared  int64 // the last revision at which all members were equal
	compacted int64
}

// patience limits every wait.
const patience = time.Minute

// compactionCheck is the interval at which a leader compares the hashes of compactions.
const compactionCheck = 500 * time.Millisecond

func start(t *testing.T, theirs string, layout []kind) *cluster {
	t.Helper()
	c := &cluster{t: t, binaries: [2]string{member.Build(t), theirs}, kinds: make([]kind, len(layout)), rng: rand.New(rand.NewPCG(1, 2)), away: -1}
	about, err := exec.Command(theirs, "--version").Output()
	require.NoError(t, err)
	c.version = regexp.MustCompile(`3\.\d+`).FindString(string(about))
	n := len(layout)
	c.members, c.peerURLs, c.ids = make([]*member.Member, n), make([]string, n), make([]uint64, n)
	c.clients, c.some = make([]*client.Client, n), make([]*client.Client, n)
	t.Cleanup(func() {
		for i := range n {
			c.disconnect(i)
		}
	})
	var initial []string
	for i := range layout {
		c.peerURLs[i] = "http://" + member.FreeAddress(t)
		initial = append(initial, fmt.Sprintf("m%d=%s", i, c.peerURLs[i]))
	}
	// The first members of a cluster must run the same program.
	for i := range layout {
		c.kinds[i] = upstream
		c.enlist(i, "new", initial)
	}
	c.awaitAll()
	for i, k := range layout {
		if k == ours {
			c.swap(i, ours)
		}
	}
	return c
}

// enlist starts a member without data.
func (c *cluster) enlist(i int, state string, initial []string) {
	c.t.Helper()
	m := member.Of(c.t, c.binaries[c.kinds[i]])
	m.Args("--name", fmt.Sprintf("m%d", i), "--listen-peer-urls", c.peerURLs[i], "--initial-advertise-peer-urls", c.peerURLs[i],
		"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", state, "--initial-cluster-token", c.t.Name(),
		"--bcrypt-cost", "4", "--snapshot-count", "50", "--snapshot-catchup-entries", "50",
		"--feature-gates", "CompactHashCheck=true", "--compact-hash-check-time", compactionCheck.String())
	m.Launch()
	c.members[i] = m
	c.disconnect(i) // until it serves
	c.t.Cleanup(func() {
		if text := m.Log(); c.t.Failed() {
			c.t.Logf("the end of the log of m%d:\n%s", i, text[max(0, len(text)-4000):])
		}
	})
}

// persist repeats try until it succeeds.
func (c *cluster) persist(what string, try func(ctx context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	var why error
	for {
		one, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := try(one)
		cancel()
		if err == nil {
			return
		}
		if why == nil || ctx.Err() == nil {
			why = err // not the error of the timeout
		}
		require.NoError(c.t, ctx.Err(), "%s: %v", what, why)
		time.Sleep(100 * time.Millisecond)
	}
}

// awaitAll waits until each member answers a linearizable read, and stores its ID.
func (c *cluster) awaitAll() {
	c.t.Helper()
	for i := range c.members {
		c.persist(fmt.Sprintf("m%d does not serve", i), func(ctx context.Context) error {
			if err := c.connect(ctx, i); err != nil {
				return err
			}
			res, err := c.clients[i].Get(ctx, "x")
			if err == nil {
				c.ids[i] = res.Header.MemberId
			}
			return err
		})
	}
}

// connect makes the missing clients of a member. They log in with the first call.
func (c *cluster) connect(ctx context.Context, i int) error {
	for user, all := range map[string][]*client.Client{root: c.clients, part: c.some} {
		if all[i] != nil {
			continue
		}
		one, err := c.as(ctx, i, user, passwords[user])
		if err != nil {
			return err
		}
		all[i] = one
	}
	return nil
}

// disconnect closes the clients of a member.
func (c *cluster) disconnect(i int) {
	c.t.Helper()
	for _, all := range [][]*client.Client{c.clients, c.some} {
		if all[i] != nil {
			require.NoError(c.t, all[i].Close())
			all[i] = nil
		}
	}
}

// as returns a client of a member with a user.
func (c *cluster) as(ctx context.Context, i int, user, password string) (*client.Client, error) {
	config := client.Config{Endpoints: []string{c.members[i].Address()}, Username: user, Password: password, DialTimeout: time.Second}
	return client.New(ctx, config)
}

// lead makes a member the leader.
func (c *cluster) lead(i int) {
	c.t.Helper()
	c.persist(fmt.Sprintf("m%d does not lead", i), func(ctx context.Context) error {
		s, err := c.clients[i].Status(ctx, c.members[i].Address())
		if err != nil || s.Leader == c.ids[i] {
			return err
		}
		at := slices.Index(c.ids, s.Leader)
		if at < 0 {
			return errors.New("there is no leader")
		}
		if _, err := c.clients[at].MoveLeader(ctx, c.ids[i]); err != nil {
			return err
		}
		return errors.New("leadership was moved, but not seen yet")
	})
}

// replace removes a member and adds it again without data.
func (c *cluster) replace(i int) {
	c.t.Helper()
	other := c.clients[(i+1)%len(c.clients)]
	c.members[i].Kill()
	c.persist("remove a member", func(ctx context.Context) error {
		_, err := other.MemberRemove(ctx, c.ids[i])
		if errors.Is(err, errs.MemberNotFound) {
			return nil // the answer to the first request was lost
		}
		return err
	})
	c.peerURLs[i] = "http://" + member.FreeAddress(c.t)
	c.persist("add a member", func(ctx context.Context) error {
		_, err := other.MemberAdd(ctx, []string{c.peerURLs[i]})
		if errors.Is(err, errs.PeerURLExist) {
			return nil
		}
		return err
	})
	var initial []string
	for k, url := range c.peerURLs {
		initial = append(initial, fmt.Sprintf("m%d=%s", k, url))
	}
	c.enlist(i, "existing", initial)
	c.awaitAll()
	c.work(200)
	c.agree()
}

// compact compacts the history below a revision that was compared before.
func (c *cluster) compact() {
	c.t.Helper()
	c.agree()
	at := c.compared - 50
	c.persist("compact", func(ctx context.Context) error {
		_, err := c.clients[c.rng.IntN(len(c.clients))].Compact(ctx, at, client.WithCompactPhysical())
		if errors.Is(err, errs.Compacted) {
			return nil // the answer to the first request was lost
		}
		return err
	})
	c.compacted = at
	c.sameCompaction(at)
	c.agree()
}

// agree checks that all members have the same hash, leases and users.
func (c *cluster) agree() {
	c.t.Helper()
	c.compare(c.newest())
	c.sameLeases()
	c.sameUsers()
	alarms, err := c.anyone().AlarmList(c.t.Context())
	require.NoError(c.t, err)
	require.Empty(c.t, alarms.Alarms)
}

// same waits until all members give the same answer, each after a linearizable read, and returns
// the answer.
func same[T any](c *cluster, what string, ask func(ctx context.Context, at *client.Client) (T, error)) T {
	c.t.Helper()
	var answers []T
	c.persist("members do not agree on "+what, func(ctx context.Context) error {
		answers = nil
		for i, at := range c.clients {
			if _, err := at.Get(ctx, "x"); err != nil {
				return err // it lags
			}
			one, err := ask(ctx, at)
			if err != nil {
				return fmt.Errorf("m%d: %w", i, err)
			}
			if answers = append(answers, one); !reflect.DeepEqual(answers[0], one) {
				return fmt.Errorf("m0 says %+v, m%d says %+v", answers[0], i, one)
			}
		}
		return nil
	})
	return answers[0]
}

// hash is the hash of a member's keys up to a revision.
type hash struct {
	Hash                uint32
	Compacted, Revision int64
}

// hashOf asks a member that was caught up for its hash at a revision.
func (c *cluster) hashOf(ctx context.Context, i int, at int64) (hash, error) {
	if _, err := c.clients[i].Get(ctx, "x"); err != nil {
		return hash{}, err
	}
	res, err := c.clients[i].HashKV(ctx, c.members[i].Address(), at)
	if err != nil {
		return hash{}, err
	}
	return hash{res.Hash, res.CompactRevision, res.HashRevision}, nil
}

// sameCompaction waits until all members have the same hash of a compacted revision. Upstream
// keeps that hash when its compaction has ended. Until then it computes one without the keys
// that the compaction deletes.
func (c *cluster) sameCompaction(at int64) {
	c.t.Helper()
	c.persist(fmt.Sprintf("members do not agree on the compaction at revision %d", at), func(ctx context.Context) error {
		var first hash
		for i := range c.members {
			got, err := c.hashOf(ctx, i, at)
			if err != nil {
				return err
			}
			if i == 0 {
				first = got
			} else if got != first {
				return fmt.Errorf("m0 says %+v, m%d says %+v", first, i, got)
			}
		}
		return nil
	})
}

// compare checks that all members have the same hash at a revision.
func (c *cluster) compare(at int64) {
	c.t.Helper()
	var first hash
	for i := range c.members {
		var got hash
		c.persist(fmt.Sprintf("the hash of m%d at revision %d", i, at), func(ctx context.Context) (err error) {
			got, err = c.hashOf(ctx, i, at)
			return err
		})
		if i == 0 {
			first = got
		}
		require.Equal(c.t, first, got, "the hashes of m0 and m%d at revision %d", i, at)
	}
	c.compared = max(c.compared, at)
}
