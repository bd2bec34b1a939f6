package watch

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// crowd replays revisions with changes of size bytes for the watchers of one stream. Its sink has room for a few responses at a time. after is called
// after each slice.
func crowd(t *testing.T, watchers, revisions, changes, size int, after func(*Stream, *finding)) {
	r := newRig(t)
	for range revisions {
		for i := range changes {
			r.update.Put(fmt.Append(nil, "k", i), make([]byte, size), 0)
		}
		r.update.End()
	}
	r.commit()
	s, stream := r.client(8 * sliceBytes)
	for range watchers {
		stream.Create(Request{Key: []byte("k"), End: []byte("l"), Start: 2})
	}
	hear(s)
	events := 0
	for f, more := stream.plan(); f != nil || more; f, more = stream.plan() {
		if f != nil {
			r.hub.slice(stream, f)
			after(stream, f)
			f.end(r.hub)
			events += len(eventRevisions(s))
		}
	}
	require.Equal(t, watchers*revisions*changes, events)
}

// Slices for all lagging watchers would take quadratic time.
func TestCatchUp_FindsFewEventsInVainForAFullSink(t *testing.T) {
	const watchers, changes = 300, 256
	for _, joining := range []bool{false, true} {
		found := 0
		crowd(t, watchers, 1, changes, 256, func(s *Stream, f *finding) {
			if found += len(f.batch.matches); joining && len(f.batch.matches) > 0 {
				require.NoError(t, s.Create(Request{Key: []byte("quiet"), Start: 2}))
			}
		})
		require.Less(t, found, 6*watchers*changes, "new watchers: %v", joining)
	}
}

// A compaction cancels a watcher that has fallen behind the others.
func TestCatchUp_WatchersOfAFullSinkAdvanceTogether(t *testing.T) {
	for _, size := range []int{sliceBytes, costlyBytes} { // slices that are cheap, and costly ones
		crowd(t, 20, 6, 1, size, func(s *Stream, _ *finding) {
			first, last := s.all[0].next, s.all[0].next
			for _, w := range s.all {
				first, last = max(first, w.next), min(last, w.next)
			}
			require.LessOrEqual(t, first-last, int64(2), "%d bytes", size)
		})
	}
}

func TestCatchUp_NewQuietWatcherDoesNotWaitForItsTurn(t *testing.T) {
	slices := 0
	crowd(t, 300, 1, 256, 256, func(s *Stream, _ *finding) {
		switch slices++; slices {
		case 3:
			require.NoError(t, s.Create(Request{Key: []byte("quiet"), Start: 2, ID: 1000}))
		case 4:
			require.EqualValues(t, 3, s.watchers[1000].next)
		}
	})
}

// Live watchers lag whenever the replay of the others has filled the sink.
func TestCatchUp_RecentWatchersAreServedWithinTwoSlices(t *testing.T) {
	const revisions, recent, firstID = 2 * recentFraction, 20, 1000
	for _, joinAfter := range []int{3, 4} {
		slices := 0
		crowd(t, 4, revisions, 1, costlyBytes, func(s *Stream, _ *finding) {
			slices++
			for id := int64(firstID); id < firstID+recent; id++ {
				switch slices {
				case joinAfter:
					require.NotZero(t, s.shares.replay)
					require.NoError(t, s.Create(Request{Key: []byte("quiet"), Start: 1 + revisions, ID: id}))
				case joinAfter + 2:
					require.EqualValues(t, 2+revisions, s.watchers[id].next)
				}
			}
		})
	}
}

func TestShare_PicksTheLowestCursorsAndNoMore(t *testing.T) {
	var list []*watcher
	for id, next := range []int64{7, 3, 5, 7, 9, 7} {
		list = append(list, &watcher{id: int64(id), next: next})
	}
	for _, c := range []struct {
		share share
		from  int64
		want  []int64
	}{
		{share: 0, from: 3, want: []int64{0, 1, 2, 3, 4, 5}},
		{share: 1, from: 3, want: []int64{1}},
		{share: 3, from: 3, want: []int64{1, 2, 5}},
		{share: 3, from: 5, want: []int64{2, 3, 5}},
		{share: 5, from: 9, want: []int64{4}},
	} {
		var ids []int64
		for _, w := range c.share.pick(list, c.from) {
			ids = append(ids, w.id)
		}
		require.ElementsMatch(t, c.want, ids, "%+v", c)
	}
}
