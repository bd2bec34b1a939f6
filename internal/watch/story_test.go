package watch

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// tell formats a response.
func tell(m *etcdserverpb.WatchResponse) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d@%d", m.WatchId, m.Header.Revision)
	if m.Created {
		b.WriteString(" created")
	}
	if m.Canceled {
		b.WriteString(" canceled")
	}
	if m.CompactRevision > 0 {
		fmt.Fprintf(&b, " compacted %d", m.CompactRevision)
	}
	if m.CancelReason != "" {
		fmt.Fprintf(&b, " %q", m.CancelReason)
	}
	for _, e := range m.Events {
		fmt.Fprintf(&b, " %s=%s@%d", e.Kv.Key, e.Kv.Value, e.Kv.ModRevision)
		if e.Type == mvccpb.Event_DELETE {
			b.WriteString("(deleted)")
		}
		if e.PrevKv != nil {
			fmt.Fprintf(&b, "(was %s@%d)", e.PrevKv.Value, e.PrevKv.ModRevision)
		}
	}
	return b.String()
}

// hear reads all responses that wait in a sink, and formats them.
func hear(s *sink) (told []string) {
	for m := s.read(); m != nil; m = s.read() {
		told = append(told, tell(m))
	}
	return told
}

func (r *rig) client(budget int) (*sink, *Stream) {
	s := &sink{t: r.t, budget: budget}
	return s, r.hub.Open(s, 1<<20)
}

func key(k string) Request { return Request{Key: []byte(k)} }

// A hub without watchers sleeps. A watcher that is created afterwards gets the changes made
// after it, and none that the hub took in before.
func TestHub_SleepsWithoutWatchers(t *testing.T) {
	r := newRig(t)
	r.put("a", "1") // 2
	r.commit()
	require.Zero(t, r.hub.inbox.waiting())
	s, stream := r.client(1000)
	stream.Create(key("a"))
	r.put("a", "2") // 3
	r.commit()
	require.Equal(t, 1, r.hub.inbox.waiting())
	r.hub.Step()
	require.Equal(t, []string{"0@2 created", "0@3 a=2@3"}, hear(s))
	stream.Cancel(0)
	r.put("a", "3")
	r.commit()
	require.Zero(t, r.hub.inbox.waiting())
	stream.Create(Request{Key: []byte("a"), Start: 4})
	r.settle()
	require.Equal(t, []string{"0@3 canceled", "1@4 created", "1@4 a=3@4"}, hear(s))
}

// The hub has not delivered all published changes when a watcher is created. The watcher gets
// none from before its creation.
func TestCreate_GetsNoEarlierEvents(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1000)
	stream.Create(key("b"))
	r.put("a", "1") // 2
	r.commit()
	stream.Create(key("a"))
	r.hub.Step()
	r.put("a", "2") // 3
	r.commit()
	r.hub.Step()
	require.Equal(t, []string{"0@1 created", "1@2 created", "1@3 a=2@3"}, hear(s))
}

// A progress response covers what was delivered, not what is published. It waits for the events
// before it.
func TestProgress_WaitsForEvents(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1000)
	stream.Create(key("a"))
	r.put("a", "1") // 2
	r.commit()
	stream.Ask()
	require.Equal(t, []string{"0@1 created"}, hear(s))
	r.hub.Step()
	require.Equal(t, []string{"0@2 a=1@2", "-1@2"}, hear(s))
	// It waits for a lagging watcher, too.
	stream.Create(Request{Key: []byte("a"), Start: 1})
	stream.Ask()
	require.Equal(t, []string{"1@2 created"}, hear(s))
	r.settle()
	require.Equal(t, []string{"1@2 a=1@2", "-1@2"}, hear(s))
	// It also waits for a watcher with a future start revision, until that is cancelled.
	stream.Create(Request{Key: []byte("a"), Start: 9})
	stream.Ask()
	require.Equal(t, []string{"2@2 created"}, hear(s))
	stream.Cancel(2)
	require.Equal(t, []string{"2@2 canceled", "-1@2"}, hear(s))
	// The same holds if the watcher loses its permission.
	stream.Create(Request{Key: []byte("b"), Start: 9})
	stream.Ask()
	stream.Review(func(key, _ []byte) string { return map[string]string{"b": "denied"}[string(key)] })
	require.Equal(t, []string{"3@2 created", `3@2 canceled "denied"`, "-1@2"}, hear(s))
}

// The hub stays one revision behind the writes, and the client asks after each write.
func TestProgress_LaterRequestsDelayNoEarlierOne(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1000)
	stream.Create(key("a"))
	require.Equal(t, []string{"0@1 created"}, hear(s))
	for _, want := range [][]string{nil, {"-1@2"}, {"-1@3"}} {
		r.put("b", "1")
		r.publish()
		stream.Ask()
		r.hub.Step()
		require.Equal(t, want, hear(s))
		r.hub.Take(r.update.Changes())
	}
	r.hub.Step()
	require.Equal(t, []string{"-1@4"}, hear(s))
	r.put("b", "1")
	r.commit()
	r.hub.Step()
	require.Empty(t, hear(s))
}

// A watcher with a future start revision gets no earlier events, whether it is live or catches
// up.
func TestCreate_WithAFutureRevision(t *testing.T) {
	for _, budget := range []int{1000, 1} {
		r := newRig(t)
		s, stream := r.client(budget)
		stream.Create(Request{Key: []byte("a"), Start: 4})
		var told []string
		for i := range 4 {
			r.put("a", fmt.Sprint(i)) // 2, 3, 4, 5
			r.commit()
			r.settle()
			told = append(told, hear(s)...)
			r.settle()
		}
		told = append(told, hear(s)...)
		require.Equal(t, []string{"0@1 created", "0@4 a=2@4", "0@5 a=3@5"}, told)
	}
}

// A lagging watcher keeps its position, not its events. If they are compacted, the watcher is
// cancelled with ErrCompacted. A watcher with a later position gets all events.
func TestCompaction_CancelsLaggingWatchers(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1)
	stream.Create(key("a"))
	r.put("a", "1") // 2: there is no room, since "created" waits
	r.delete("a", "")
	r.put("a", "2") // 4
	r.commit()
	r.hub.Step()
	stream.Create(Request{Key: []byte("a"), Start: 3, Prev: true})
	r.compact(3)
	r.sweep()
	r.settle()
	require.Equal(t, []string{"0@1 created", "1@4 created"}, hear(s))
	for range 3 {
		r.settle()
		if told := hear(s); told != nil {
			t.Log(told)
			if strings.Contains(told[0], "compacted") {
				require.Equal(t, []string{"0@0 canceled compacted 3"}, told)
			} else {
				require.Equal(t, []string{"1@4 a=@3(deleted) a=2@4"}, told)
			}
		}
	}
	// The ID stays in use until the client cancels the watcher.
	stream.Create(Request{ID: 0, Key: []byte("a")})
	stream.Cancel(0)
	require.Equal(t, []string{"2@4 created", "0@4 canceled"}, hear(s))
}

// No event follows "canceled", even if it was found before.
func TestCancel_IsTheLastResponse(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1000)
	stream.Create(key("a"))
	r.put("a", "1")
	r.commit()
	stream.Cancel(0)
	r.settle()
	require.Equal(t, []string{"0@1 created", "0@2 canceled"}, hear(s))
	// The same with events that were read and are about to be offered.
	stream.Create(Request{Key: []byte("a"), Start: 1})
	f, _ := stream.plan()
	next, err := f.read(100)
	require.NoError(t, err)
	require.Equal(t, 1, f.batch.events.len())
	stream.Cancel(1)
	stream.tell(f, next)
	require.Equal(t, []string{"1@2 created", "1@2 canceled"}, hear(s))
}

// Periodic progress comes when a watcher is up to date and has got nothing for an interval.
func TestProgress_Periodic(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1000)
	stream.Create(Request{Key: []byte("a"), Notify: true})
	stream.Create(key("a"))
	stream.Create(Request{Key: []byte("a"), Notify: true, Start: 100})
	hear(s)
	now := time.Duration(0)
	tick := func(by time.Duration) []string {
		now += by
		r.hub.Tick(now, 100, func(most time.Duration) time.Duration {
			require.Equal(t, time.Duration(10), most)
			return most - 1
		})
		return hear(s)
	}
	require.Empty(t, tick(1))
	require.Empty(t, tick(108))
	require.Equal(t, []string{"0@1"}, tick(1))
	r.put("a", "1")
	r.commit()
	r.settle()
	require.Equal(t, []string{"0@2 a=1@2", "1@2 a=1@2"}, hear(s))
	require.Empty(t, tick(109), "it has heard of an event")
	require.Equal(t, []string{"0@2"}, tick(109))
}

// A member limits the number of watchers and their memory.
func TestCreate_LimitsWatchers(t *testing.T) {
	r := newRig(t)
	r.hub.o.Watchers, r.hub.o.WatcherBytes = 3, 3*watcherOverhead+300
	s, stream := r.client(1000)
	stream.Create(key(strings.Repeat("k", 200)))
	stream.Create(key(strings.Repeat("k", 90)))
	stream.Create(Request{Key: []byte("k"), End: []byte(strings.Repeat("l", 600))})
	stream.Create(key("k"))
	stream.Create(key("k"))
	stream.Create(key("k"))
	require.Equal(t, []string{
		`0@1 created`, `1@1 created`,
		`-1@1 created canceled "etcdserver: the watchers of this member take 1314 bytes, and there is no room for more"`,
		`2@1 created`,
		`-1@1 created canceled "etcdserver: this member has 3 watchers, and takes no more"`,
		`-1@1 created canceled "etcdserver: this member has 3 watchers, and takes no more"`,
	}, hear(s))
	stream.Close()
	require.Zero(t, r.hub.Stats().Watchers)
}

// A watcher with more events in one revision than fit into a message is cancelled with an
// error, unless it accepts fragments.
func TestFragments_LargeRevision(t *testing.T) {
	r := newRig(t)
	r.hub.largest = 500
	s, stream := r.client(1000)
	stream.fragment = 300
	for i := range 10 {
		r.update.Put(fmt.Appendf(nil, "a%d", i), make([]byte, 100), 0)
	}
	r.update.End()
	r.commit()
	all := Request{Key: []byte("a"), End: []byte("b"), Start: 1}
	stream.Create(all)
	all.Fragment = true
	stream.Create(all)
	r.settle()
	require.Contains(t, tell(s.read()), "0@2 created")
	require.Contains(t, tell(s.read()), "1@2 created")
	require.Equal(t, `0@2 canceled "etcdserver: the events up to revision 2 are larger than a message can be; watch with fragments"`, tell(s.read()))
	events := 0
	for m := s.read(); m != nil; m = s.read() {
		events += len(m.Events)
		require.Equal(t, events < 10, m.Fragment)
	}
	require.Equal(t, 10, events)
}

// The compacted revision itself can be watched: new and lagging watchers get its deletions,
// before and after the sweep. Lower revisions cannot be watched.
func TestCompaction_KeepsDeletionsAtItsRevision(t *testing.T) {
	r := newRig(t)
	late, lagging := r.client(1)
	lagging.Create(key("a")) // the event of 2 comes first, and there is no room
	r.put("a", "1")          // 2
	r.put("b", "1")
	r.commit()
	r.hub.Step()
	require.Equal(t, "0@1 created", tell(late.read()))
	r.settle()
	require.Equal(t, "0@3 a=1@2", tell(late.read()))
	r.settle()
	lagging.Create(key("none")) // which fills its room again
	r.delete("a", "")           // 4
	r.put("b", "2")             // 5
	r.commit()
	r.hub.Step()
	r.compact(4)
	for _, sweep := range []func(){func() {}, r.sweep} {
		sweep()
		s, stream := r.client(1000)
		for _, start := range []int64{3, 4, 5} {
			stream.Create(Request{Key: []byte("a"), End: []byte("c"), Start: start})
		}
		r.settle()
		require.ElementsMatch(t, []string{
			"0@5 created", "0@0 canceled compacted 4",
			"1@5 created", "1@5 a=@4(deleted) b=2@5",
			"2@5 created", "2@5 b=2@5",
		}, hear(s))
	}
	require.Equal(t, []string{"1@3 created"}, hear(late))
	r.settle()
	require.Equal(t, []string{"0@5 a=@4(deleted)"}, hear(late))
}

func TestHub_KeepsNoDeliveredEvents(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1000)
	stream.Create(Request{Key: []byte("a")})
	r.update.Put([]byte("a"), nil, 0)
	r.update.End()
	r.commit()
	r.settle()
	require.True(t, s.read().Created)
	require.Len(t, s.read().Events, 1)
	require.Zero(t, r.hub.batch.events.len())
}

// Step unlocks the hub while it reads previous records. It has found its watchers by then, but has not delivered their events.
func TestStep_CallsDuringADelivery(t *testing.T) {
	const events = "0@4 a=2@3(was 1@2) a=3@4(was 2@3)"
	past := Request{Key: []byte("a"), Start: 3}
	for name, c := range map[string]struct {
		during func(*rig, *Stream)
		want   []string
	}{
		"create":   {func(_ *rig, s *Stream) { s.Create(past) }, []string{"1@4 created", events, "1@4 a=2@3 a=3@4"}},
		"catch up": {func(r *rig, s *Stream) { s.Create(past); r.hub.Next() }, []string{"1@4 created", "1@4 a=2@3 a=3@4", events}},
		"cancel":   {func(_ *rig, s *Stream) { s.Cancel(0) }, []string{"0@4 canceled"}},
		"snapshot": {func(r *rig, _ *Stream) { r.replace(func() {}) }, []string{events}}, // the read from the old store fails
	} {
		for _, parallel := range []bool{false, true} {
			r := newRig(t)
			r.put("a", "1") // 2
			r.commit()
			r.load(2) // with an empty cache
			s, stream := r.client(1000)
			stream.Create(Request{Key: []byte("a"), Prev: true})
			hear(s)
			r.put("a", "2")
			r.put("a", "3")
			r.commit()
			r.hub.prev.slow = parallel
			r.hub.prev.now = sync.OnceValue(func() time.Time {
				c.during(r, stream)
				return time.Time{}
			})
			r.settle()
			require.Equal(t, c.want, hear(s), "%s, parallel: %t", name, parallel)
		}
	}
}

// If a watcher is cancelled while the hub is unlocked, eachLocked may visit another one twice.
func TestStep_SendsOneEventToAWatcherThatIsVisitedTwice(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1000)
	stream.Create(key("a"))
	w := stream.watchers[0]
	w.group.watchers = append(w.group.watchers, w)
	r.put("a", "1")
	r.commit()
	r.hub.Step()
	require.Equal(t, []string{"0@1 created", "0@2 a=1@2"}, hear(s))
}
