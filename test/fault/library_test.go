package fault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/client/concurrency"
	"etcd.alt/test/fault/fencing"
	"etcd.alt/test/fault/outside"
)

// TestClient_UnderFaults has one client write, watch, lock and log in for CLIENT_MINUTES, while members are killed
// and cut off. No write may be made twice, no watch may leave out an event, only the owner of the lock may write, and no
// password may be refused. Close must leave no goroutine.
func TestClient_UnderFaults(t *testing.T) {
	length := clientTime(t)
	if length == 0 {
		t.Skip("CLIENT_MINUTES is not set: see make clients")
	}
	s := settingsOfRuns
	for i := range s.args {
		s.args[i] = []string{"--bcrypt-cost", "4"}
	}
	c := start(t, s)
	nobody := c.anywhere
	nobodies := c.appoint(root)
	r := newRun(c, seed(t))
	r.record = &record{c: c, began: r.began}
	first := c.put("first")

	l := &library{t: t, config: client.Config{Username: root, Password: root}, seed: r.rng.Uint64()}
	for _, h := range c.hosts {
		l.config.Endpoints = append(l.config.Endpoints, h.Address())
	}
	var err error
	l.Client, err = client.New(t.Context(), l.config)
	require.NoError(t, err)
	l.revision.Store(first)
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	for i := range 6 {
		work.Go(func() { l.routineWrite(ctx, i) })
	}
	for i := range 3 {
		work.Go(func() { l.routineLock(ctx) })
		work.Go(func() { l.routineWatch(ctx, i) })
	}
	work.Go(func() { l.routineLogIn(ctx) })
	lasting := &follower{name: "the watch from the beginning"}
	work.Go(func() { own{l.Client}.watch(ctx, first, lasting.take) })

	for end := time.Now().Add(length); time.Now().Before(end); {
		r.storm(time.Now().Add(min(epochLength, time.Until(end))))
		c.heal()
		c.awaitServing(patience)
		before := l.counts()
		r.await("all kinds of work go on", func() bool {
			for i, n := range l.counts() {
				if n <= before[i] {
					return false
				}
			}
			return true
		})
	}
	last := c.put("after the faults")
	r.await(lasting.name+" comes to the end", func() bool { return lasting.reached(last) })
	cancel()
	work.Wait()

	l.followers = append(l.followers, lasting)
	l.judge(c.since(first))
	t.Logf("writes, locks, watches, logins: %v\n%s", l.counts(), r.table())

	for _, one := range slices.Concat([]*client.Client{l.Client, c.anywhere, nobody}, c.at[:], nobodies[:]) {
		require.NoError(t, one.Close())
	}
	require.Eventually(t, func() bool { return routinesOfClients() == "" }, time.Minute, 10*time.Millisecond, "goroutines are left:\n%s", routinesOfClients())
}

// clientTime returns CLIENT_MINUTES, or 0 if it is not set.
func clientTime(t *testing.T) time.Duration {
	t.Helper()
	minutes, err := strconv.ParseFloat(cmp.Or(os.Getenv("CLIENT_MINUTES"), "0"), 64)
	require.NoError(t, err, "CLIENT_MINUTES")
	return time.Duration(minutes * float64(time.Minute))
}

// routinesOfClients returns the stacks of all goroutines of clients and of their connections.
func routinesOfClients() string {
	buffer := make([]byte, 16<<20)
	var all []string
	for stack := range strings.SplitSeq(string(buffer[:runtime.Stack(buffer, true)]), "\n\n") {
		if strings.Contains(stack, "etcd.alt/client") || strings.Contains(stack, "google.golang.org/grpc") {
			all = append(all, stack)
		}
	}
	return strings.Join(all, "\n\n")
}

// library is a client that is tested, with what it has said.
type library struct {
	*client.Client
	t        *testing.T
	config   client.Config
	seed     uint64
	revision atomic.Int64 // of a recent write

	writes, locks, watches, logins atomic.Int64 // that have succeeded

	mu        sync.Mutex
	written   map[string]int64 // revisions by value; 0 if the outcome is unknown
	followers []*follower
}

func (l *library) counts() [4]int64 {
	return [...]int64{l.writes.Load(), l.locks.Load(), l.watches.Load(), l.logins.Load()}
}

// within is the time that each call has.
const withinCall = 2 * time.Second

// routineWrite puts values that are never used twice.
func (l *library) routineWrite(ctx context.Context, number int) {
	for n := 0; ctx.Err() == nil; n++ {
		key, value := fmt.Sprintf("written/%d", number), fmt.Sprintf("%d-%d", number, n)
		soon, cancel := context.WithTimeout(ctx, withinCall)
		var header *client.ResponseHeader
		var err error
		if n%2 == 0 {
			var res *client.PutResponse
			res, err = l.Put(soon, key, value)
			header = res.GetHeader()
		} else {
			var res *client.TxnResponse
			res, err = l.Txn().Then(client.OpPut(key, value)).Commit(soon)
			header = res.GetHeader()
		}
		cancel()
		l.mu.Lock()
		if l.written == nil {
			l.written = map[string]int64{}
		}
		l.written[value] = header.GetRevision()
		l.mu.Unlock()
		if err == nil {
			l.writes.Add(1)
			l.revision.Store(header.Revision)
		}
		outside.Pause(ctx, 5*time.Millisecond)
	}
}

// The names of the lock and of the key that it guards.
const (
	lockName    = "library/lock"
	guardedName = "library/guarded"
)

// routineLock takes the lock again and again, each time with a new session.
func (l *library) routineLock(ctx context.Context) {
	for ctx.Err() == nil {
		if l.lock(ctx) == nil {
			l.locks.Add(1)
		}
		outside.Pause(ctx, 10*time.Millisecond)
	}
}

func (l *library) lock(ctx context.Context) error {
	soon, cancel := context.WithTimeout(ctx, withinCall)
	defer cancel()
	s, err := concurrency.NewSession(soon, l.Client, concurrency.WithTTL(outside.SessionTTL))
	if err != nil {
		return err
	}
	defer func() {
		// The session ends with the test, too.
		soon, cancel := context.WithTimeout(context.Background(), withinCall)
		defer cancel()
		_ = s.Close(soon)
	}()
	patient, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	m := concurrency.NewMutex(s, lockName)
	if err := m.Lock(patient); err != nil {
		return err
	}
	_, err = l.Txn().If(m.IsOwner()).Then(client.OpPut(guardedName, fmt.Sprint(m.Revision()))).Commit(patient)
	return errors.Join(err, m.Unlock(patient))
}

// routineWatch watches for a while, from a recent revision on, and then begins again.
func (l *library) routineWatch(ctx context.Context, number int) {
	rng := rand.New(rand.NewPCG(l.seed, uint64(number)))
	for n := 0; ctx.Err() == nil; n++ {
		f := &follower{name: fmt.Sprintf("watch %d of %d", n, number)}
		from := max(l.revision.Load()-rng.Int64N(100), 1)
		soon, cancel := context.WithTimeout(ctx, time.Duration(rng.IntN(3000))*time.Millisecond)
		own{l.Client}.watch(soon, from, f.take)
		cancel()
		l.mu.Lock()
		l.followers = append(l.followers, f)
		l.mu.Unlock()
		if len(f.mu.told) > 0 {
			l.watches.Add(1)
		}
	}
}

// routineLogIn creates and closes clients.
func (l *library) routineLogIn(ctx context.Context) {
	for ctx.Err() == nil {
		err := l.logIn(ctx)
		if err == nil {
			l.logins.Add(1)
		}
		for _, wrong := range []error{errs.AuthFailed, errs.InvalidAuthToken, errs.PermissionDenied, errs.UserEmpty} {
			if errors.Is(err, wrong) {
				l.t.Errorf("a login with the right password: %v", err)
			}
		}
		outside.Pause(ctx, 20*time.Millisecond)
	}
}

func (l *library) logIn(ctx context.Context) error {
	soon, cancel := context.WithTimeout(ctx, withinCall)
	defer cancel()
	c, err := client.New(soon, l.config)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Get(soon, "first")
	return err
}

// judge compares all answers with the history of the cluster.
func (l *library) judge(events []outside.Event) {
	l.t.Helper()
	made := map[string][]int64{}
	for _, e := range events {
		if strings.HasPrefix(e.Change.Key, "written/") {
			made[e.Change.Value] = append(made[e.Change.Value], e.Revision)
		}
	}
	unknown := 0
	for value, revision := range l.written {
		at := made[value]
		require.LessOrEqual(l.t, len(at), 1, "%s was written more than once: %v", value, at)
		if revision == 0 {
			unknown++
		} else {
			require.Equal(l.t, []int64{revision}, at, "%s was acknowledged", value)
		}
		delete(made, value)
	}
	require.Empty(l.t, made, "values that nothing has written")

	for _, f := range l.followers {
		require.NoError(l.t, f.mu.ended, f.name)
		if len(f.mu.told) == 0 {
			continue
		}
		at := slices.IndexFunc(events, func(e outside.Event) bool { return e.Revision == f.mu.told[0].Revision })
		if at < 0 {
			require.Less(l.t, f.mu.told[0].Revision, events[0].Revision, f.name)
			continue // it began before the history
		}
		for i, e := range f.mu.told {
			if at+i == len(events) {
				break // it has seen the end of the test
			}
			require.Equal(l.t, events[at+i].Revision, e.Revision, "%s: event %d", f.name, i)
			require.Equal(l.t, events[at+i].Change, e.Change, "%s: event %d", f.name, i)
		}
	}
	tally, err := fencing.Judge(events, lockName+"/", guardedName)
	require.NoError(l.t, err)
	l.t.Logf("%d values written, %d of unknown outcome; %d watches; %v", len(l.written), unknown, len(l.followers), tally)
}
