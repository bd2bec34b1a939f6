package watch

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Sparse histories let a slice use the index. The search and the scan must both deliver the recorded history.
func TestCatchUp_SearchAndScanFindAllEvents(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := sparse{newRig(t), rand.New(rand.NewPCG(seed, 2))}
			for range 8 {
				h.write()
				h.commit()
				for range 8 {
					requests := h.requests()
					h.replay(requests, false)
					h.replay(requests, true)
				}
			}
		})
	}
}

// sparse is a random history in which few revisions change watched keys.
type sparse struct {
	*rig
	dice *rand.Rand
}

func (h sparse) key() []byte { return fmt.Append(nil, "k", h.dice.IntN(8)) }

func (h sparse) write() {
	for range 8 {
		for range h.dice.IntN(2) * h.dice.IntN(100) {
			h.put("other", "")
		}
		for range 1 + h.dice.IntN(3) {
			switch n := h.dice.IntN(60); {
			case n == 0:
				for i := range 300 {
					h.update.Put(fmt.Append(nil, "k7/", i), make([]byte, 300), 0)
				}
			case n < 24:
				_, _, err := h.update.DeleteRange(h.key(), [][]byte{nil, nil, []byte("l")}[n%3], nil)
				require.NoError(h.t, err)
			default:
				h.update.Put(h.key(), []byte("v"), 0)
			}
		}
		h.update.End()
	}
}

func (h sparse) requests() (all []Request) {
	oldest := max(1, h.view.Compacted)
	for range 1 + h.dice.IntN(3) {
		n := h.dice.IntN(6)
		r := Request{Key: h.key(), Prev: h.dice.IntN(2) == 0, NoPut: n == 0, NoDelete: n == 1, Start: oldest}
		if h.dice.IntN(3) == 0 {
			r.End = []byte{'k', r.Key[1] + 3}
		}
		if h.dice.IntN(4) > 0 {
			r.Start += h.dice.Int64N(h.view.Revision - oldest + 1)
		}
		all = append(all, r)
	}
	return all
}

// disturb may reload the state, or compact at a deletion and run a part of the sweep.
func (h sparse) disturb() {
	switch n := h.dice.IntN(80); {
	case n == 0:
		h.replace(h.write)
	case n < 8:
		for _, one := range h.history {
			if one.tombstone && one.revision > h.view.Compacted {
				h.compact(one.revision)
				break
			}
		}
		fallthrough
	case n < 20:
		b := h.store.NewBatch()
		_, err := h.update.Sweep(b, 1+h.dice.IntN(100))
		require.NoError(h.t, err)
		require.NoError(h.t, b.Commit())
		h.commit()
	}
}

func (h sparse) replay(requests []Request, scan bool) {
	h.settle()
	c := &client{r: h.rig, watchers: map[int64]*watched{}}
	c.sink, c.stream = h.client(1 << 30)
	defer c.stream.Close()
	for _, r := range requests {
		c.creating = append(c.creating, &watched{Request: r, revision: r.Start})
		c.stream.Create(r)
	}
	for f, _ := c.stream.plan(); f != nil; f, _ = c.stream.plan() {
		if scan {
			f.search = search{}
		}
		h.disturb() // the slice keeps its view
		h.hub.slice(c.stream, f)
		f.end(h.hub)
		h.hub.Step()
	}
	for h.settle(); c.read(); {
	}
	require.NoError(h.t, c.sink.ended)
	for _, w := range c.watchers {
		if w.canceled {
			require.Less(h.t, w.Start, h.view.Compacted)
			continue
		}
		for ; w.next(h.rig) != nil; w.at++ {
			one := w.next(h.rig)
			require.True(h.t, one.replaced && one.revision <= h.view.Compacted, "%+v lacks revision %d", w.Request, one.revision)
		}
	}
}

func TestCatchUp_SearchKeepsTheLimitsOfASlice(t *testing.T) {
	for name, c := range map[string]struct {
		value    int
		filtered bool
	}{
		"events":           {value: sliceBytes},
		"filtered records": {value: sliceRead, filtered: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			revision := r.put("k", strings.Repeat("v", c.value))
			r.put("k", "")
			r.commit()
			_, stream := r.client(1 << 30)
			stream.Create(Request{Key: []byte("k"), Start: 1, NoPut: c.filtered})
			f, _ := stream.plan()
			next, err := f.read(maxMatches)
			require.NoError(t, err)
			require.True(t, f.search.agenda.Covers(r.view, next))
			require.Equal(t, revision+1, next)
		})
	}
}

func TestCatchUp_SearchesAgainOnlyForOtherWatchers(t *testing.T) {
	r := newRig(t)
	for range searchSteps {
		r.put("busy", "")
	}
	r.commit()
	_, stream := r.client(1 << 30)
	for id, k := range []string{"busy", "quiet"} {
		stream.Create(Request{Key: []byte(k), Start: 1})
		f, _ := stream.plan()
		_, err := f.read(maxMatches)
		require.NoError(t, err)
		require.Equal(t, k == "quiet", f.search.agenda.Covers(r.view, 1))
		stream.Cancel(int64(id))
	}
}

// replayed runs a watcher until it is live. It returns the number of its events, and the revisions that were scanned for it.
func replayed(r *rig, request Request) (events int, scanned int64) {
	s, stream := r.client(1 << 30)
	stream.Create(request)
	for f, _ := stream.plan(); f != nil; f, _ = stream.plan() {
		r.hub.slice(stream, f)
		if !f.search.agenda.Covers(f.view, f.from) {
			scanned += f.list[0].next - f.from
		}
		f.end(r.hub)
	}
	return len(eventRevisions(s)), scanned
}

// After a restart, all clients resume at once. None of them may need a scan of the whole history.
func TestCatchUp_ScansLittleOfTheHistoryOfOtherKeys(t *testing.T) {
	const every = 32
	for name, c := range map[string]struct{ changes, keys, width, mostScanned int }{
		"one key with many versions": {changes: 48_000, keys: 1, width: 1},
		"more keys than steps":       {changes: 96_000, keys: 3000, width: 1, mostScanned: 20_000},
		"large transactions":         {changes: 96_000, keys: 3000, width: 128, mostScanned: 20_000},
		"one large revision":         {changes: 2000, keys: 1, width: 2000},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			want := 0
			for i := range c.changes {
				if i%every == 0 && (c.width < c.changes || i == every) {
					r.update.Put(fmt.Append(nil, "p/", want%c.keys), nil, 0)
					want++
				} else {
					r.update.Put(fmt.Append(nil, "other/", i), nil, 0)
				}
				if (i+1)%c.width == 0 {
					r.update.End()
				}
			}
			r.commit()
			r.settle()
			events, scanned := replayed(r, Request{Key: []byte("p/"), End: []byte("p0"), Start: 1})
			require.Equal(t, want, events)
			require.LessOrEqual(t, int(scanned)*c.width, c.mostScanned)
		})
	}
}

func TestCatchUp_SearchFindsADeletionAtTheCompactedRevision(t *testing.T) {
	r := newRig(t)
	r.put("k", "")
	revision := r.delete("k", "")
	for range searchSteps {
		r.put("other", "")
	}
	r.commit()
	for _, step := range []func(){func() { r.compact(revision) }, r.sweep, func() { r.replace(func() {}) }} {
		step()
		r.settle()
		s, stream := r.client(1000)
		stream.Create(Request{Key: []byte("k"), Start: revision})
		r.settle()
		require.Equal(t, []int64{revision}, eventRevisions(s))
	}
}

// Each tenant watches its own keys, and one request deletes those of all tenants.
func TestCatchUp_OnlyOneStreamScansAWideRevision(t *testing.T) {
	const tenants, keys = 16, 1200
	r := newRig(t)
	for i := range tenants * keys {
		r.put(fmt.Sprintf("t/%02d/%d", i%tenants, i), "")
	}
	r.commit()
	revision := r.delete("t/", "t0")
	b := r.store.NewBatch() // the rig would take long to record this revision
	r.update.Save(b)
	require.NoError(t, b.Commit())
	r.view = r.update.Publish()
	for i := range 3 {
		events, scanned := replayed(r, Request{Key: fmt.Appendf(nil, "t/%02d/", i), End: fmt.Appendf(nil, "t/%02d0", i), Start: revision})
		require.Equal(t, keys, events)
		require.Equal(t, i == 0, scanned > 0, "tenant %d", i)
	}
}
