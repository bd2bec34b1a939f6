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
		f.dense = scan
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
		value, otherKey int
		filtered        bool
	}{
		"events":           {value: sliceBytes},
		"filtered records": {value: sliceRead, filtered: true},
		"other keys":       {otherKey: sliceRead},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.update.Put(make([]byte, 1+c.otherKey), nil, 0)
			revision := r.put("k", strings.Repeat("v", c.value))
			for range searchSteps {
				r.put("other", "")
			}
			r.commit()
			_, stream := r.client(1 << 30)
			stream.Create(Request{Key: []byte("k"), Start: 1, NoPut: c.filtered})
			f, _ := stream.plan()
			next, err := f.read(maxMatches)
			require.NoError(t, err)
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
		require.Equal(t, k == "busy", f.dense)
		stream.Cancel(int64(id))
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
