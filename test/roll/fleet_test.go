package roll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/test/member"
)

// fleet is a cluster in which each member has a binary of its own. It belongs to the test's
// goroutine.
type fleet struct {
	t        *testing.T
	members  []*member.Member
	binaries []string // links, so that a member can get another binary
	clients  []*client.Client
	ids      []uint64
}

// newFleet starts three members.
func newFleet(t *testing.T, binary string) *fleet {
	t.Helper()
	const n = 3
	f := &fleet{t: t, members: make([]*member.Member, n), binaries: make([]string, n), clients: make([]*client.Client, n), ids: make([]uint64, n)}
	dir := t.TempDir()
	urls, initial := make([]string, n), make([]string, n)
	for i := range n {
		urls[i] = "http://" + member.FreeAddress(t)
		initial[i] = fmt.Sprintf("m%d=%s", i, urls[i])
	}
	for i := range n {
		f.binaries[i] = filepath.Join(dir, fmt.Sprintf("etcd-%d", i))
		f.install(i, binary)
		m := member.Of(t, f.binaries[i])
		m.Args("--name", fmt.Sprintf("m%d", i), "--listen-peer-urls", urls[i], "--initial-advertise-peer-urls", urls[i], "--initial-cluster", strings.Join(initial, ","))
		m.Launch()
		f.members[i] = m
		t.Cleanup(func() {
			if text := m.Log(); t.Failed() {
				t.Logf("the end of the log of m%d:\n%s", i, text[max(0, len(text)-4000):])
			}
		})
	}
	for i, m := range f.members {
		c, err := client.New(t.Context(), client.Config{Endpoints: []string{m.Address()}})
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		f.clients[i] = c
		f.persist(fmt.Sprintf("m%d serves", i), func(ctx context.Context) error {
			res, err := c.Get(ctx, "x")
			if err == nil {
				f.ids[i] = res.Header.MemberId
			}
			return err
		})
	}
	return f
}

// install sets the binary of the next start of a member.
func (f *fleet) install(i int, binary string) {
	f.t.Helper()
	if err := os.Remove(f.binaries[i]); err != nil {
		require.ErrorIs(f.t, err, os.ErrNotExist)
	}
	require.NoError(f.t, os.Symlink(binary, f.binaries[i]))
}

func (f *fleet) endpoints() (all []string) {
	for _, m := range f.members {
		all = append(all, m.Address())
	}
	return all
}

// patience is how long the cluster may take for anything. It needs a small part of it, unless the machine is very busy.
const patience = 3 * time.Minute

// persist repeats try until it succeeds.
func (f *fleet) persist(what string, try func(ctx context.Context) error) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), patience)
	defer cancel()
	for {
		one, cancel := context.WithTimeout(ctx, 20*time.Second)
		err := try(one)
		cancel()
		if err == nil {
			return
		}
		require.NoError(f.t, ctx.Err(), "%s: %v", what, err)
		time.Sleep(50 * time.Millisecond)
	}
}

// leader returns the leader according to member i.
func (f *fleet) leader(i int) (at int) {
	f.t.Helper()
	f.persist("there is a leader", func(ctx context.Context) error {
		s, err := f.clients[i].Status(ctx, f.members[i].Address())
		if err != nil {
			return err
		}
		if at = slices.Index(f.ids, s.Leader); at < 0 {
			return errors.New("no leader")
		}
		return nil
	})
	return at
}

// lead makes member i the leader.
func (f *fleet) lead(i int) {
	f.t.Helper()
	f.persist(fmt.Sprintf("m%d leads", i), func(ctx context.Context) error {
		at := f.leader(i)
		if at == i {
			return nil
		}
		if _, err := f.clients[at].MoveLeader(ctx, f.ids[i]); err != nil {
			return err
		}
		return errors.New("the transfer is not seen yet")
	})
}

var received = regexp.MustCompile(`(?m)^etcd_network_snapshot_receive_success\{.*\} (\d+)$`)

// snapshots returns the number of snapshots that a member has received since its start.
func (f *fleet) snapshots(i int) (n int) {
	f.t.Helper()
	res, err := http.Get("http://" + f.members[i].Address() + "/metrics")
	require.NoError(f.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	require.NoError(f.t, err)
	for _, m := range received.FindAllSubmatch(text, -1) {
		one, err := strconv.Atoi(string(m[1]))
		require.NoError(f.t, err)
		n += one
	}
	return n
}

// agree checks that all members have the same hash at the newest revision.
func (f *fleet) agree() {
	f.t.Helper()
	var at int64
	hashes := make([]string, len(f.members))
	for i, c := range f.clients {
		f.persist(fmt.Sprintf("m%d has a hash", i), func(ctx context.Context) error {
			res, err := c.Get(ctx, "x")
			if err != nil {
				return err
			}
			if at == 0 {
				at = res.Header.Revision
			}
			h, err := c.HashKV(ctx, f.members[i].Address(), at)
			if err == nil {
				hashes[i] = fmt.Sprintf("%x above %d", h.Hash, h.CompactRevision)
			}
			return err
		})
	}
	require.Equal(f.t, slices.Repeat(hashes[:1], len(hashes)), hashes, "the hashes at revision %d", at)
}
