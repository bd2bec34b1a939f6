package watch

import (
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
)

// Watchers with a past start revision are cancelled. The client of their stream leaves a little
// more than half of its budget unread, and reads as much as it causes, so the stream never
// catches up. Its cancelled watchers are removed all the same.
func TestCancel_RemovesWatchersThatCatchUp(t *testing.T) {
	r := newRig(t)
	for i := range 700 {
		r.put("key", fmt.Sprint(i))
	}
	r.commit()
	client := &sink{t: t, budget: 20_000}
	s := r.hub.Open(client, 1<<20)
	s.Create(Request{Key: []byte("key"), Start: 2})
	r.settle() // the client has not read: there is no room
	if client.bytes <= client.budget/2 {
		t.Fatalf("%d bytes wait", client.bytes)
	}
	const watchers = 10_000
	for i := range int64(watchers) {
		s.Create(Request{Key: fmt.Appendf(nil, "%01000d", i), Start: 2, ID: i + 10})
		s.Cancel(i + 10)
		for client.bytes > 3*client.budget/2 { // above budget and 64 KiB the service reads no request
			client.read()
		}
		r.settle()
	}
	st := r.hub.Stats()
	t.Logf("%d watchers of %d bytes by the hub's account, %d in the stream's list", st.Watchers, r.hub.mu.bytes, len(s.lagging))
	if len(s.lagging) > 1000 {
		t.Errorf("%d watchers that were cancelled are kept, with keys of 1,000 bytes each", len(s.lagging)-1)
	}
}

// A cancelled watcher no longer counts against Options.WatcherBytes, so its stream must not keep its keys.
func TestCancel_FreesLongKeys(t *testing.T) {
	const watchers = 16
	for name, before := range map[string]func(r *rig, client *sink, create func(start int64)){
		"the watchers wait for their first slice": func(r *rig, _ *sink, create func(int64)) {
			r.settle()
			create(2)
		},
		"the watchers were in the last slice": func(r *rig, _ *sink, create func(int64)) {
			create(2)
			r.settle()
		},
		"the watchers were in a batch with too many matches": func(r *rig, client *sink, create func(int64)) {
			client.budget = 1 << 30
			r.settle()
			create(0)
			r.hub.matches = 1
			r.put("key", "last")
			r.commit()
			r.settle()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			for range 700 {
				r.put("key", fmt.Sprintf("%0200d", 0))
			}
			r.commit()
			client := &sink{t: t, budget: 20_000}
			s := r.hub.Open(client, 1<<20)
			s.Create(Request{Key: []byte("key"), Start: 2})
			var all []weak.Pointer[watcher]
			before(r, client, func(start int64) {
				for id := int64(1); id <= watchers; id++ {
					require.NoError(t, s.Create(Request{Key: []byte("k"), End: fmt.Appendf(nil, "l%0100000d", id), Start: start, ID: id}))
					all = append(all, weak.Make(s.watchers[id]))
				}
			})
			for id := int64(1); id <= watchers; id++ {
				s.Cancel(id)
			}
			r.settle()
			runtime.GC()
			kept := 0
			for _, w := range all {
				if w.Value() != nil {
					kept++
				}
			}
			require.Zero(t, kept)
			s.Close()
		})
	}
}
