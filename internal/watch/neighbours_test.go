package watch

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A watcher must not pay for the keys, the events or the history of other watchers.

func TestCatchUp_SkipsTheValuesOfOtherKeys(t *testing.T) {
	r := newRig(t)
	for range 4 {
		r.put("other", strings.Repeat("v", sliceRead))
	}
	r.put("k", "v")
	r.commit()
	s, stream := r.client(1000)
	stream.Create(Request{Key: []byte("k"), Start: 1})
	r.hub.Next()
	require.Equal(t, []string{"0@6 created", "0@6 k=v@6"}, hear(s), "one slice is enough")
}

func TestCatchUp_SkipsTheHistoryOfOtherKeys(t *testing.T) {
	r := newRig(t)
	for i := range searchSteps { // too many keys for the search with which a slice begins
		r.update.Put(fmt.Append(nil, "p/", i), nil, 0)
	}
	for _, k := range []string{"p/a", "k", "other"} {
		for range 4 * sliceRevisions {
			r.put("other", "")
		}
		r.put(k, "v")
	}
	r.commit()
	s, stream := r.client(1000)
	stream.Create(Request{Key: []byte("k"), Start: 3})
	stream.Create(Request{Key: []byte("p/"), End: []byte("p0"), Start: 3})
	hear(s)
	turns := 0
	for r.hub.Next() {
		turns++
	}
	require.Equal(t, []string{"1@49156 p/a=v@16386", "0@49156 k=v@32771"}, hear(s))
	require.Equal(t, 4, turns, "three scans pay for the search")
}

func TestCatchUp_FindsFewChangesByTheIndex(t *testing.T) {
	for _, changes := range []int{0, 3, 500, searchSteps} {
		r := newRig(t)
		var want []int64
		for i := range changes + 1 {
			if i > 0 {
				want = append(want, r.put("k", "v"))
			}
			for range 2 * sliceRevisions / (changes + 1) {
				r.put("other", "")
			}
		}
		r.commit()
		s, stream := r.client(1 << 30)
		stream.Create(Request{Key: []byte("k"), Start: 1})
		if r.hub.Next(); changes < searchSteps {
			require.Zero(t, r.hub.Stats().Slow, "one slice is enough")
		}
		r.settle()
		require.Equal(t, want, eventRevisions(s))
	}
}

func TestCatchUp_RecentWatcherDoesNotWaitForAReplay(t *testing.T) {
	const versions = 40
	r := newRig(t)
	for range versions {
		r.put("k", strings.Repeat("v", sliceBytes))
	}
	r.commit()
	s, stream := r.client(1 << 30)
	stream.Create(Request{Key: []byte("k"), Start: 2})
	stream.Create(Request{Key: []byte("k"), Start: r.view.Revision - 1})
	hear(s)
	r.settle()

	want := []string{"0@2", "1@40", "0@3", "1@41"}
	for revision := 4; revision <= versions+1; revision++ {
		want = append(want, fmt.Sprint("0@", revision))
	}
	var got []string
	for m := s.read(); m != nil; m = s.read() {
		require.Len(t, m.Events, 1)
		got = append(got, fmt.Sprint(m.WatchId, "@", m.Events[0].Kv.ModRevision))
	}
	require.Equal(t, want, got)
}

func TestStep_OnlyTheWatcherOfALargeValueLags(t *testing.T) {
	r := newRig(t)
	s, stream := r.client(1 << 30)
	for _, k := range []string{"a", "large", "b", "quiet"} {
		stream.Create(key(k))
	}
	hear(s)
	r.update.Put([]byte("a"), []byte("1"), 0)
	r.update.Put([]byte("large"), make([]byte, liveBytes-20), 0) // only its event exceeds the limit
	r.put("b", "2")
	r.commit()
	r.hub.Step()
	require.Equal(t, 1, r.hub.Stats().Slow)
	stream.Ask()
	require.ElementsMatch(t, []string{"0@2 a=1@2", "2@2 b=2@2"}, hear(s))
	r.settle()
	require.Equal(t, "large", string(s.read().Events[0].Kv.Key))
	require.Equal(t, []string{"-1@2"}, hear(s))
}

func TestStep_AQuietWatcherOnAFullStreamSurvivesACompaction(t *testing.T) {
	r := newRig(t)
	r.hub.chunk = 1 // each response is offered alone
	s, stream := r.client(1)
	for _, k := range []string{"served", "busy", "quiet"} {
		stream.Create(key(k))
	}
	hear(s)
	r.update.Put([]byte("busy"), []byte("1"), 0)
	r.put("served", "1") // 2
	r.commit()
	r.hub.Step()
	for range 3 {
		r.put("busy", "2")
	}
	r.compact(5)
	r.hub.Step()
	require.Equal(t, 1, r.hub.Stats().Slow)
	require.Equal(t, []string{"0@2 served=1@2"}, hear(s))
	r.settle()
	require.EqualValues(t, 5, s.read().CompactRevision)

	s.budget = 1000
	r.update.Put([]byte("served"), []byte("3"), 0)
	r.put("quiet", "3")
	r.commit()
	r.hub.Step()
	require.ElementsMatch(t, []string{"0@6 served=3@6", "2@6 quiet=3@6"}, hear(s))
}

func TestStep_OnlyTheWatchersOfALargeBatchLag(t *testing.T) {
	r := newRig(t)
	r.hub.matches = 1
	s, stream := r.client(1 << 30)
	for _, k := range []string{"a", "a", "b", "quiet"} {
		stream.Create(key(k))
	}
	hear(s)
	r.update.Put([]byte("a"), []byte("1"), 0)
	r.put("b", "2")
	r.commit()
	r.hub.Step()
	require.Equal(t, 3, r.hub.Stats().Slow)
	r.settle()
	require.ElementsMatch(t, []string{"0@2 a=1@2", "1@2 a=1@2", "2@2 b=2@2"}, hear(s))
}

func TestStep_SmallWatcherOfALargeRevisionStaysLive(t *testing.T) {
	r := newRig(t)
	r.hub.matches = 3
	_, all := r.client(1 << 30)
	all.Create(Request{End: []byte{0}})
	s, one := r.client(1000)
	one.Create(key("k"))
	for i := range 4 {
		r.update.Put(fmt.Append(nil, i), make([]byte, liveBytes/4), 0)
	}
	r.put("k", "v")
	r.commit()
	r.hub.Step()
	require.Equal(t, []string{"0@1 created", "0@2 k=v@2"}, hear(s))
	require.Equal(t, 1, r.hub.Stats().Slow)
}

func TestStep_FilteredWatcherLagsOnlyIfItMayHaveEvents(t *testing.T) {
	r, value := newRig(t), strings.Repeat("v", liveBytes)
	s, stream := r.client(1000)
	stream.Create(Request{End: []byte{0}, NoPut: true})
	r.put("a", value)
	r.commit()
	r.hub.Step()
	require.Zero(t, r.hub.Stats().Slow)

	r.delete("a", "")
	r.put("b", value)
	r.commit()
	r.settle()
	require.Equal(t, []string{"0@1 created", "0@4 a=@3(deleted)"}, hear(s))
}

// The client reads as fast as events arrive, so its sink stays more than half full.
func TestStep_LeavesRoomForALaggingWatcher(t *testing.T) {
	const size = 20 << 10
	r := newRig(t)
	s, stream := r.client(12 * size)
	stream.Create(key("busy"))
	stream.Create(key("large"))
	hear(s)
	put := func(k string, size int) {
		r.put(k, strings.Repeat("v", size))
		r.commit()
		r.settle()
	}
	for range 9 {
		put("busy", size)
	}
	put("large", liveBytes)
	for bytes := 0; s.read().WatchId != 1; bytes += size {
		require.Less(t, bytes, 2*mostOvertaking)
		put("busy", size)
	}
}

func TestStep_WatcherStaysLiveBesideAReplay(t *testing.T) {
	const versions = 2 * mostOvertaking / sliceBytes
	r, value := newRig(t), strings.Repeat("v", sliceBytes)
	for range versions + 1 {
		r.put("old", value)
	}
	r.commit()
	_, stream := r.client(1 << 30)
	stream.Create(Request{Key: []byte("old"), Start: 1})
	stream.Create(key("busy"))
	for range versions {
		r.put("busy", value)
		r.commit()
		r.hub.Step()
		require.Equal(t, 1, r.hub.Stats().Slow)
		r.hub.Next()
	}
}
