package watch

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// eventRevisions reads all responses and returns the revisions of their events.
func eventRevisions(s *sink) (all []int64) {
	for m := s.read(); m != nil; m = s.read() {
		for _, e := range m.Events {
			all = append(all, e.Kv.ModRevision)
		}
	}
	return all
}

func TestCatchUp_SkipsNoEventAfterAnEmptySlice(t *testing.T) {
	for name, c := range map[string]struct {
		keys, gap int
		snapshot  bool
	}{
		"first revision after the slice": {keys: searchSteps},
		"more keys than steps":           {keys: sliceRevisions, gap: 5},
		"loaded index":                   {keys: searchSteps, gap: 5, snapshot: true},
		"few keys":                       {keys: 1, gap: 5, snapshot: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			for i := range c.keys {
				r.put(fmt.Sprint("p/", i), "")
			}
			start := r.update.Revision() + 1
			for range sliceRevisions + c.gap {
				r.put("other", "")
			}
			r.update.Put([]byte("p/z"), nil, 0)
			revision := r.delete("p/z", "")
			r.put("other", "")
			r.commit()
			if c.snapshot {
				r.replace(func() {})
			}
			s, stream := r.client(1000)
			stream.Create(Request{Key: []byte("p/"), End: []byte("p0"), Start: start})
			r.settle()
			require.Equal(t, []int64{revision, revision}, eventRevisions(s))
		})
	}
}

func TestCatchUp_SkipsNoEventOfADeletedRange(t *testing.T) {
	r := newRig(t)
	for range sliceRevisions + 5 {
		r.put("other", "")
	}
	want := []int64{r.put("p/a", ""), r.delete("a", "z")}
	r.commit()
	s, stream := r.client(1000)
	stream.Create(Request{Key: []byte("p/"), End: []byte("p0"), Start: 1})
	r.settle()
	require.Equal(t, want, eventRevisions(s))
}

func TestStep_DefersAGroupForOneBatchOnly(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1 << 30)
	stream.Create(key("k"))
	for _, c := range []struct{ size, matches int }{{liveBytes, maxMatches}, {1, maxMatches}, {1, 0}, {1, maxMatches}} {
		r.hub.matches = c.matches
		revision := r.put("k", strings.Repeat("v", c.size))
		r.commit()
		r.settle()
		require.Equal(t, []int64{revision}, eventRevisions(s), "%+v", c)
	}
}
