package fault

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	memberid "etcd.alt/internal/member"
	"etcd.alt/test/fault/disk"
	"etcd.alt/test/fault/network"
	"etcd.alt/test/member"
)

// size is the number of members.
const size = 3

// patience is how long members may take to serve after all faults. They need a small part of it, unless the machine is very busy.
const patience = 5 * time.Minute

// cluster has the members and the network between them. It belongs to the goroutine of the
// test, except for the lives of the hosts, at and anywhere.
type cluster struct {
	t       *testing.T
	network *network.Network
	hosts   [size]*host
	// at has a client for each member, anywhere a client for all.
	at       [size]*client.Client
	anywhere *client.Client
	// asks has the clients whose answers are checked: one for each member, then one for all.
	asks [size + 1]asker
	// story, if not nil, returns additional text to keep when a test has failed, beside the
	// logs.
	story func() string
	said  []string // the events of the test, with their times
}

// host is the process of a member.
type host struct {
	*member.Member
	id     atomic.Uint64
	life   atomic.Int64 // changes whenever the member is started or killed
	up     bool
	paused bool
	logged int // the length of the log before the last start
	disk   disk.Disk
	hung   bool // the disk hangs, so the member cannot stop in order
}

// settings has the settings of a cluster.
type settings struct {
	heartbeat, election time.Duration
	args                [size][]string // for single members
	reads               bool           // rules of disks can apply to reads
}

// TestMain builds the program once for all tests, when the first one needs it. The tests run in
// parallel.
func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "fault-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	build = sync.OnceValues(func() (string, error) { return member.BuildIn(dir) })
	code := m.Run()
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

// build builds etcd once, and returns its path.
var build func() (string, error)

// noDiskFaults returns the reason if this machine does not allow faults of disks.
var noDiskFaults = sync.OnceValue(disk.Check)

// start builds etcd and starts a cluster. It returns when the cluster serves. If the test
// fails, the logs are kept.
func start(t *testing.T, s settings) *cluster {
	t.Helper()
	c := &cluster{t: t}
	w, err := network.Listen(size)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, w.Close()) })
	c.network = w
	binary, err := build()
	require.NoError(t, err)
	token := fmt.Sprintf("fault-%d", os.Getpid())
	var initial, endpoints []string
	var behind []network.Host
	for i := range size {
		url := "http://" + w.Door(i)
		h := &host{Member: member.Of(t, binary)}
		h.disk.Reads = s.reads
		if noDiskFaults() == nil {
			h.UseStarter(h.disk.Start)
		}
		h.id.Store(memberid.ID([]string{url}, token))
		listen := member.FreeAddress(t)
		h.Args("--name", name(i), "--listen-peer-urls", "http://"+listen, "--initial-advertise-peer-urls", url, "--initial-cluster-token", token,
			"--heartbeat-interval", ms(s.heartbeat), "--election-timeout", ms(s.election))
		h.Args(s.args[i]...)
		c.hosts[i] = h
		initial = append(initial, name(i)+"="+url)
		endpoints = append(endpoints, h.Address())
		behind = append(behind, network.Host{ID: h.id.Load(), Listen: listen})
	}
	w.Serve(behind)
	t.Cleanup(c.keepLogs)
	for i, h := range c.hosts {
		h.Args("--initial-cluster", strings.Join(initial, ","))
		c.at[i] = connect(t, endpoints[i:i+1], quickly)
		c.asks[i] = own{c.at[i]}
		c.launch(i)
	}
	c.anywhere = connect(t, endpoints)
	c.asks[size] = own{c.anywhere}
	if path := os.Getenv("FAULT_CLIENT"); path != "" {
		p := launchProgram(t, path, [][]string{endpoints[:1], endpoints[1:2], endpoints[2:], endpoints})
		for i := range c.asks {
			c.asks[i] = p.at(i)
		}
	}
	c.awaitServing(patience)
	return c
}

func name(i int) string { return fmt.Sprintf("m%d", i) }

func ms(d time.Duration) string { return fmt.Sprint(d.Milliseconds()) }

// quickly makes a client reconnect quickly when a member returns.
func quickly(config *client.Config) {
	config.DialOptions = append(config.DialOptions, grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1, MaxDelay: 20 * time.Millisecond},
		MinConnectTimeout: time.Second,
	}))
}

func connect(t *testing.T, endpoints []string, changes ...func(*client.Config)) *client.Client {
	t.Helper()
	config := client.Config{Endpoints: endpoints}
	for _, change := range changes {
		change(&config)
	}
	c, err := client.New(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// keepLogs keeps the members' logs of a failed test, and prints their ends.
func (c *cluster) keepLogs() {
	if !c.t.Failed() {
		return
	}
	dir, err := os.MkdirTemp("", "fault-logs-")
	if err != nil {
		c.t.Logf("the logs are not kept: %v", err)
		return
	}
	if c.story != nil {
		if err := os.WriteFile(filepath.Join(dir, "story"), []byte(c.story()), 0o600); err != nil {
			c.t.Logf("the story is not kept: %v", err)
		}
	}
	const tail = 4000
	for i, h := range c.hosts {
		text := h.Log()
		path := filepath.Join(dir, name(i)+".log")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			c.t.Logf("the log of %s is not kept: %v", name(i), err)
		}
		c.t.Logf("the end of the log of %s (%x), kept in %s:\n%s", name(i), h.id.Load(), path, text[max(0, len(text)-tail):])
	}
}

// launch starts a member.
func (c *cluster) launch(i int) {
	h := c.hosts[i]
	if h.up {
		return
	}
	c.say("%s starts", name(i))
	if h.life.Load() > 0 { // before the first start, Log returns the text of an error
		h.logged = len(h.Log())
	}
	h.Launch()
	h.up = true
	h.life.Add(1)
}

// kill kills a member with SIGKILL.
func (c *cluster) kill(i int) {
	h := c.hosts[i]
	if !h.up {
		return
	}
	c.say("%s is killed", name(i))
	h.life.Add(1)
	h.Kill()
	h.up, h.paused = false, false
}

// stop stops a member with a signal, as an operator would.
func (c *cluster) stop(i int) {
	h := c.hosts[i]
	if !h.up || h.paused || h.hung {
		return
	}
	require.Eventually(c.t, func() bool { return strings.Contains(h.Log()[h.logged:], "starting an etcd server") },
		patience, 10*time.Millisecond, "the process handles signals")
	c.say("%s is to stop", name(i))
	h.life.Add(1)
	h.Stop()
	h.up = false
}

func (c *cluster) pause(i int) {
	if h := c.hosts[i]; h.up && !h.paused {
		c.say("%s stands still", name(i))
		h.Pause()
		h.paused = true
	}
}

func (c *cluster) resume(i int) {
	if h := c.hosts[i]; h.up && h.paused {
		c.say("%s goes on", name(i))
		h.Resume()
		h.paused = false
	}
}

// replace deletes the data of a member, removes it from the cluster and adds it again.
func (c *cluster) replace(i int) {
	c.t.Helper()
	c.kill(i)
	c.say("%s is replaced", name(i))
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	h, other := c.hosts[i], c.at[(i+1)%size]
	c.persist(ctx, "remove a member", func(ctx context.Context) error {
		_, err := other.MemberRemove(ctx, h.id.Load())
		if errors.Is(err, errs.MemberNotFound) {
			return nil // the answer to the first request was lost
		}
		return err
	})
	url := "http://" + c.network.Door(i)
	c.persist(ctx, "add a member", func(ctx context.Context) error {
		res, err := other.MemberAdd(ctx, []string{url})
		if errors.Is(err, errs.PeerURLExist) {
			return c.named(ctx, other, url, h)
		}
		if err == nil {
			h.id.Store(res.Member.ID)
		}
		return err
	})
	c.network.Rename(i, h.id.Load())
	h.Args("--data-dir", c.t.TempDir(), "--initial-cluster-state", "existing")
	c.launch(i)
}

// named sets the ID of a host to that of the member with this URL.
func (c *cluster) named(ctx context.Context, at *client.Client, url string, h *host) error {
	list, err := at.MemberList(ctx)
	if err != nil {
		return err
	}
	for _, m := range list.Members {
		if slices.Contains(m.PeerURLs, url) {
			h.id.Store(m.ID)
			return nil
		}
	}
	return fmt.Errorf("no member has %s", url)
}

// persist repeats try until it succeeds.
func (c *cluster) persist(ctx context.Context, what string, try func(context.Context) error) {
	c.t.Helper()
	for {
		one, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := try(one)
		cancel()
		if err == nil {
			return
		}
		require.NoError(c.t, ctx.Err(), "%s: %v", what, err)
		c.say("%s: %v", what, err)
		time.Sleep(100 * time.Millisecond)
	}
}

// insist is persist for as long as patience.
func (c *cluster) insist(what string, try func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	c.persist(ctx, what, try)
}

// put writes an empty value, and returns its revision.
func (c *cluster) put(key string) (revision int64) {
	c.t.Helper()
	c.insist("put "+key, func(ctx context.Context) error {
		res, err := c.anywhere.Put(ctx, key, "")
		revision = res.GetHeader().GetRevision()
		return err
	})
	return revision
}

// link sets the rule of the link from one member to another.
func (c *cluster) link(from, to int, rule network.Rule) {
	c.say("from %s to %s: %+v", name(from), name(to), rule)
	c.network.Set(from, to, rule)
}

// cut sets the rule of both links between two members.
func (c *cluster) cut(a, b int, rule network.Rule) {
	c.link(a, b, rule)
	c.link(b, a, rule)
}

// setDisk sets the rule of a member's disk.
func (c *cluster) setDisk(i int, rule disk.Rule) {
	c.say("disk of %s: %+v", name(i), rule)
	c.hosts[i].disk.Set(rule)
	c.hosts[i].hung = rule.Hang
}

// say records an event of the test.
func (c *cluster) say(format string, args ...any) {
	c.said = append(c.said, time.Now().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// heal ends all faults.
func (c *cluster) heal() {
	c.say("all is healed")
	c.network.Heal()
	for i, h := range c.hosts {
		h.disk.Set(disk.Rule{})
		h.hung = false
		c.resume(i)
		c.launch(i)
	}
}

// awaitServing waits until every member answers a linearizable read.
func (c *cluster) awaitServing(patience time.Duration) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	for i := range size {
		for limit := 2 * time.Second; ; limit *= 2 {
			one, cancel := context.WithTimeout(ctx, limit)
			_, err := c.at[i].Get(one, "x")
			cancel()
			if err == nil {
				break
			}
			require.NoError(c.t, ctx.Err(), "%s does not serve within %v: %v", name(i), patience, err)
		}
	}
}

// leader returns the leader according to any member that answers; -1 if there is none.
func (c *cluster) leader() int {
	best, term := -1, uint64(0)
	for i, h := range c.hosts {
		if !h.up || h.paused {
			continue
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), 500*time.Millisecond)
		s, err := c.at[i].Status(ctx, h.Address())
		cancel()
		if err != nil || s.Leader == 0 || s.RaftTerm < term {
			continue
		}
		best, term = c.byID(s.Leader), s.RaftTerm
	}
	return best
}

// awaitLeader waits for a leader, and returns it with its term.
func (c *cluster) awaitLeader() (leader int, term uint64) {
	c.t.Helper()
	for until := time.Now().Add(patience); ; time.Sleep(10 * time.Millisecond) {
		for i, h := range c.hosts {
			if !h.up {
				continue
			}
			ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
			s, err := c.at[i].Status(ctx, h.Address())
			cancel()
			if err == nil && s.Leader != 0 {
				return c.byID(s.Leader), s.RaftTerm
			}
		}
		require.True(c.t, time.Now().Before(until), "there is no leader")
	}
}

func (c *cluster) byID(id uint64) int {
	for i, h := range c.hosts {
		if h.id.Load() == id {
			return i
		}
	}
	return -1
}

// installed returns the number of snapshots that members have installed so far.
func (c *cluster) installed() int {
	n := 0
	for _, h := range c.hosts {
		n += strings.Count(h.Log(), "installed snapshot")
	}
	return n
}
