package embed_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"etcd.alt/client"
	"etcd.alt/embed"
	"etcd.alt/test/member"
)

func start(t *testing.T, c embed.Config) (*embed.Member, *client.Client) {
	t.Helper()
	m, err := embed.Start(c)
	require.NoError(t, err)
	t.Cleanup(func() { m.Close() })
	cl, err := m.NewClient(t.Context(), client.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { cl.Close() })
	return m, cl
}

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func TestMember_WithoutAPort(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m, c := start(t, embed.Config{Dir: dir})
	_, err := c.Put(within(t), "k", "v") // waits until the member is ready
	require.NoError(t, err)
	require.NoError(t, m.WaitReady(within(t)))
	w := c.Watch(within(t), "k", client.WithCreatedNotify())
	require.True(t, (<-w).Created)
	value := make([]byte, 1<<20)
	_, err = c.Put(within(t), "k", string(value))
	require.NoError(t, err)
	require.Len(t, (<-w).Events, 1)

	other, _ := start(t, embed.Config{Dir: dir})
	<-other.Done()
	require.ErrorContains(t, other.Err(), dir, "one directory serves one member")
	require.ErrorIs(t, other.WaitReady(within(t)), other.Err())

	require.NoError(t, m.Err())
	require.NoError(t, c.Close())
	require.NoError(t, m.Close())
	require.NoError(t, m.Close())
	<-m.Done()
	require.NoError(t, m.Err())

	_, c = start(t, embed.Config{Dir: dir})
	res, err := c.Get(within(t), "k")
	require.NoError(t, err)
	require.Len(t, res.Kvs[0].Value, len(value))
}

func TestMember_WithListenersAndFlags(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	m, inside := start(t, embed.Config{Dir: t.TempDir(), Name: "a", ClientListeners: []net.Listener{l}, Flags: []string{"--max-txn-ops=1"}})
	require.NoError(t, m.WaitReady(within(t)))
	outside, err := client.New(t.Context(), client.Config{Endpoints: []string{l.Addr().String()}})
	require.NoError(t, err)
	defer outside.Close()
	for _, c := range []*client.Client{inside, outside} {
		list, err := c.MemberList(within(t))
		require.NoError(t, err)
		require.Equal(t, []string{"http://" + l.Addr().String()}, list.Members[0].ClientURLs)
		require.Equal(t, "a", list.Members[0].Name)
		_, err = c.Txn().Then(client.OpPut("a", ""), client.OpPut("b", "")).Commit(within(t))
		require.ErrorContains(t, err, "too many operations in txn request")
	}
	require.NoError(t, m.Close())
	_, err = l.Accept()
	require.ErrorIs(t, err, net.ErrClosed)
}

func TestMember_ServesProfilesOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]int{"--log-level=debug": http.StatusNotFound, "--enable-pprof": http.StatusOK} {
		l, err := net.Listen("tcp", member.FreeAddress(t))
		require.NoError(t, err)
		m, _ := start(t, embed.Config{Dir: t.TempDir(), ClientListeners: []net.Listener{l}, Flags: []string{flag}})
		require.NoError(t, m.WaitReady(within(t)))
		res, err := http.Get("http://" + l.Addr().String() + "/debug/pprof/")
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, want, res.StatusCode, flag)
	}
}

// A configuration file switches off all other flags, but not the fields of Config.
func TestMember_WithAConfigurationFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(t.TempDir(), "etcd.yml")
	require.NoError(t, os.WriteFile(file, []byte("max-txn-ops: 1\ndata-dir: ''\n"), 0o600))
	_, c := start(t, embed.Config{Dir: dir, Name: "a", Flags: []string{"--config-file=" + file}})
	list, err := c.MemberList(within(t))
	require.NoError(t, err)
	require.Equal(t, "a", list.Members[0].Name)
	require.DirExists(t, filepath.Join(dir, "member"))
	_, err = c.Txn().Then(client.OpPut("a", ""), client.OpPut("b", "")).Commit(within(t))
	require.ErrorContains(t, err, "too many operations in txn request")
}

// --memory-mlock locks the memory of the program, or ends the member if that is not allowed.
func TestMember_MemoryIsLocked(t *testing.T) {
	m, _ := start(t, embed.Config{Dir: t.TempDir(), Flags: []string{"--memory-mlock"}})
	defer unix.Munlockall()
	select {
	case <-m.Ready():
		status, err := os.ReadFile("/proc/self/status")
		require.NoError(t, err)
		require.Regexp(t, `VmLck:\s+[1-9]`, string(status))
	case <-m.Done():
		require.ErrorContains(t, m.Err(), "--memory-mlock")
	}
}

// A member must not answer in the place of another one: a comparison of their hashes would always succeed.
func TestNewClient_CallsToAMemberWithoutClientListeners(t *testing.T) {
	t.Parallel()
	addresses := map[string]string{"a": member.FreeAddress(t), "b": member.FreeAddress(t)}
	dir, clients := t.TempDir(), map[string]*client.Client{}
	var first []*embed.Member
	for name, address := range addresses {
		m, _ := start(t, embed.Config{Dir: filepath.Join(dir, name), Name: name, Flags: []string{
			"--listen-peer-urls=http://" + address, "--initial-advertise-peer-urls=http://" + address,
			"--initial-cluster=a=http://" + addresses["a"] + ",b=http://" + addresses["b"],
		}})
		first = append(first, m)
	}
	require.NoError(t, errors.Join(first[0].WaitReady(within(t)), first[1].WaitReady(within(t)), first[0].Close(), first[1].Close()))
	for name, address := range addresses { // a restart needs no --initial flags
		_, clients[name] = start(t, embed.Config{Dir: filepath.Join(dir, name), Name: name, Flags: []string{"--listen-peer-urls=http://" + address}})
	}
	_, err := clients["b"].Put(within(t), "k", "v") // b has published its URL
	require.NoError(t, err)
	list, err := clients["a"].MemberList(within(t))
	require.NoError(t, err)
	require.Len(t, list.Members, 2)
	for _, m := range list.Members {
		status, err := clients[m.Name].Status(within(t), m.ClientURLs[0])
		require.NoError(t, err)
		require.Equal(t, m.ID, status.Header.MemberId)
		if m.Name == "b" {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err = clients["a"].Status(ctx, m.ClientURLs[0])
			cancel()
			require.ErrorContains(t, err, "use a client of that member")
		}
	}
}

// A client of one member asks another one of the same program for its status.
func TestNewClient_CallsToOneEndpoint(t *testing.T) {
	t.Parallel()
	_, c := start(t, embed.Config{Dir: t.TempDir(), Name: "a"})
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	_, other := start(t, embed.Config{Dir: t.TempDir(), Name: "b", ClientListeners: []net.Listener{l}, Flags: []string{"--initial-cluster-token=b"}})
	list, err := other.MemberList(within(t))
	require.NoError(t, err)
	status, err := c.Status(within(t), list.Members[0].ClientURLs[0])
	require.NoError(t, err)
	require.Equal(t, list.Members[0].ID, status.Header.MemberId)
	list, err = c.MemberList(within(t))
	require.NoError(t, err)
	status, err = c.Status(within(t), list.Members[0].ClientURLs[0])
	require.NoError(t, err)
	require.Equal(t, list.Members[0].ID, status.Header.MemberId)
}

func TestStart_InvalidConfigurations(t *testing.T) {
	t.Parallel()
	_, err := embed.Start(embed.Config{})
	require.ErrorContains(t, err, "Dir is empty")
	_, err = embed.Start(embed.Config{Dir: "x", Flags: []string{"--nonsense"}})
	require.ErrorContains(t, err, "flag provided but not defined: -nonsense")
	_, err = embed.Start(embed.Config{Dir: "x", Flags: []string{"--heartbeat-interval=0"}})
	require.ErrorContains(t, err, "--heartbeat-interval=0: must be above 0")
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	defer l.Close()
	_, err = embed.Start(embed.Config{Dir: "x", PeerListeners: []net.Listener{l}, Flags: []string{"--listen-peer-urls=http://127.0.0.1:1"}})
	require.ErrorContains(t, err, "there are listeners and --listen-peer-urls: only one may be given")

	// A port in use is known only later.
	m, _ := start(t, embed.Config{Dir: t.TempDir(), Flags: []string{"--listen-peer-urls=http://" + l.Addr().String()}})
	<-m.Done()
	require.ErrorContains(t, m.Err(), "address already in use")
}

// The example starts and stops three members within a second, unless the machine is busy.
func TestExample_TakesLessThanASecond(t *testing.T) {
	var took time.Duration
	for began := time.Now(); time.Since(began) < time.Minute; {
		elapsed := member.Stopwatch(t)
		Example()
		if took = elapsed(); took < time.Second {
			return
		}
	}
	require.Fail(t, "the cluster is slow", "it took %v", took)
}

// A member that is closed before it is ready ends soon.
func TestMember_CloseBeforeReady(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	own := "http://" + l.Addr().String()
	m, _ := start(t, embed.Config{Dir: t.TempDir(), Name: "a", PeerListeners: []net.Listener{l}, Flags: []string{"--initial-cluster=a=" + own + ",b=http://" + member.FreeAddress(t)}})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, m.WaitReady(ctx), context.DeadlineExceeded)
	require.NoError(t, m.Close())
	require.ErrorIs(t, m.WaitReady(t.Context()), embed.ErrClosed)
}

// routines returns the goroutines of this module, without those of tests and their helpers.
func routines() string {
	buffer := make([]byte, 16<<20)
	var all []string
	for stack := range strings.SplitSeq(string(buffer[:runtime.Stack(buffer, true)]), "\n\n") {
		if strings.Contains(stack, "etcd.alt/") && !strings.Contains(stack, "embed_test.") && !strings.Contains(stack, "etcd.alt/test/") {
			all = append(all, stack)
		}
	}
	return strings.Join(all, "\n\n")
}

// A member is closed at any moment of its start. It leaves neither a goroutine nor a lock.
func TestMember_CloseDuringTheStart(t *testing.T) {
	require.Eventually(t, func() bool { return routines() == "" }, time.Minute, 10*time.Millisecond, "%s of earlier tests", routines())
	dir := t.TempDir()
	for delay := time.Duration(0); delay < 400*time.Millisecond; delay = delay*3/2 + time.Millisecond {
		m, err := embed.Start(embed.Config{Dir: dir})
		require.NoError(t, err)
		time.Sleep(delay)
		took := member.Stopwatch(t)
		require.NoError(t, m.Close(), "after %v", delay)
		require.NoError(t, m.Err(), "after %v", delay)
		require.Less(t, took(), 3*time.Second, "after %v", delay)
	}
	require.Eventually(t, func() bool { return routines() == "" }, time.Minute, 10*time.Millisecond, "%s", routines())
}

// A member with all kinds of listeners and of background work leaves neither a goroutine nor a descriptor.
func TestMember_CloseWithManyFeatures(t *testing.T) {
	require.Eventually(t, func() bool { return routines() == "" }, time.Minute, 10*time.Millisecond, "%s of earlier tests", routines())
	dir := t.TempDir()
	secret := filepath.Join(dir, "secret")
	require.NoError(t, os.WriteFile(secret, []byte("0123456789abcdef"), 0o600))
	address := func() string { return member.FreeAddress(t) }
	clients, peers, metrics := "https://"+address(), "https://"+address(), "http://"+address()
	descriptors := func() int {
		open, err := os.ReadDir("/proc/self/fd")
		require.NoError(t, err)
		return len(open)
	}
	before := descriptors()
	m, err := embed.Start(embed.Config{Dir: filepath.Join(dir, "data"), Flags: []string{
		"--listen-client-urls=" + clients, "--advertise-client-urls=" + clients, "--auto-tls",
		"--listen-peer-urls=" + peers, "--initial-advertise-peer-urls=" + peers, "--peer-auto-tls",
		"--listen-metrics-urls=" + metrics, "--listen-client-http-urls=http://" + address(), "--listen-console-urls=http://" + address(),
		"--enable-distributed-tracing", "--distributed-tracing-sampling-rate=1000000", "--distributed-tracing-address=" + address(),
		"--archive-dir=" + filepath.Join(dir, "archive"), "--audit-log=" + filepath.Join(dir, "audit"), "--auth-token=jwt,sign-method=HS256,priv-key=" + secret,
		"--auto-compaction-retention=1h", "--corrupt-check-time=10ms", "--feature-gates=InitialCorruptCheck=true",
	}})
	require.NoError(t, err)
	require.NoError(t, m.WaitReady(within(t)))
	c, err := m.NewClient(t.Context(), client.Config{})
	require.NoError(t, err)
	_, err = c.Put(within(t), "k", "v")
	require.NoError(t, err)
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	res, err := (&http.Client{Transport: transport}).Get(metrics + "/metrics")
	require.NoError(t, err)
	res.Body.Close()
	require.NoError(t, c.Close())
	require.NoError(t, m.Close())
	transport.CloseIdleConnections()
	require.Eventually(t, func() bool { return routines() == "" && descriptors() <= before }, time.Minute, 10*time.Millisecond, "%s", routines())
}

// Another member sends a message to one that is starting. The request ends with the member.
func TestMember_CloseDuringARequestOfAnotherMember(t *testing.T) {
	silent, err := net.Listen("tcp", member.FreeAddress(t)) // the start waits for its answer
	require.NoError(t, err)
	defer silent.Close()
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	m, err := embed.Start(embed.Config{Dir: t.TempDir(), Name: "a", PeerListeners: []net.Listener{l}, Flags: []string{"--initial-cluster=a=http://" + l.Addr().String() + ",b=http://" + silent.Addr().String()}})
	require.NoError(t, err)
	c, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	_, err = io.WriteString(c, "POST /raft HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n")
	require.NoError(t, err)
	serving := func() bool { return strings.Contains(routines(), "ServeHTTP") }
	require.Eventually(t, serving, time.Minute, time.Millisecond)
	require.NoError(t, m.Close())
	require.Eventually(t, func() bool { return !serving() }, time.Minute, time.Millisecond)
}

// A client that is still open does not hold up Close.
func TestMember_CloseBeforeItsClient(t *testing.T) {
	t.Parallel()
	m, c := start(t, embed.Config{Dir: t.TempDir()})
	w := c.Watch(within(t), "k", client.WithCreatedNotify())
	require.True(t, (<-w).Created)
	took := member.Stopwatch(t)
	require.NoError(t, m.Close())
	require.Less(t, took(), 3*time.Second)
}

// Several cases of a select are ready in this test, so each call is repeated.
func TestWaitReady_ReportsThePresentState(t *testing.T) {
	t.Parallel()
	m, _ := start(t, embed.Config{Dir: t.TempDir()})
	require.NoError(t, m.WaitReady(within(t)))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		require.NoError(t, m.WaitReady(ended))
	}
	require.NoError(t, m.Close())
	for range 100 {
		require.ErrorIs(t, m.WaitReady(t.Context()), embed.ErrClosed)
		require.ErrorIs(t, m.WaitReady(ended), embed.ErrClosed)
	}
}

// failingListener is a listener with a Close that fails. It closes accepting at the first call of Accept.
type failingListener struct {
	net.Listener
	accepting chan struct{}
	once      sync.Once
}

func (l *failingListener) Accept() (net.Conn, error) {
	l.once.Do(func() { close(l.accepting) })
	return l.Listener.Accept()
}

func (l *failingListener) Close() error { return errors.Join(l.Listener.Close(), io.ErrShortWrite) }

// The member has no quorum. The listener stands for any part that cannot be closed.
func TestMember_CloseBeforeReadyReturnsItsError(t *testing.T) {
	t.Parallel()
	tcp, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	l := &failingListener{Listener: tcp, accepting: make(chan struct{})}
	cluster := "--initial-cluster=a=http://" + l.Addr().String() + ",b=http://" + member.FreeAddress(t)
	m, _ := start(t, embed.Config{Dir: t.TempDir(), Name: "a", PeerListeners: []net.Listener{l}, Flags: []string{cluster}})
	<-l.accepting
	require.ErrorIs(t, m.Close(), io.ErrShortWrite)
	require.NoError(t, m.Err())
}
