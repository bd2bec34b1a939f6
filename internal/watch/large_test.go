package watch

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/mvcc"
)

// A deletion is small, but its previous record may be large. Both limit a response.
func TestPreviousRecords_CountForTheSizeOfResponses(t *testing.T) {
	const keys, size = 40, 256 << 10
	r := newRig(t)
	for i := range keys {
		r.put(fmt.Sprintf("k%02d", i), strings.Repeat("v", size))
	}
	r.commit()
	s, stream := r.client(1 << 30)
	stream.Create(Request{Key: []byte("k"), End: []byte("l"), Prev: true})
	// The previous record of the last key is not read for the live batch.
	last, lastStream := r.client(1 << 30)
	lastStream.Create(Request{Key: []byte("small"), Prev: true})
	plain, plainStream := r.client(1 << 30)
	plainStream.Create(Request{Key: []byte("k"), End: []byte("l")})
	r.put("small", "1")
	r.commit()
	r.settle()
	hear(s)
	hear(last)
	hear(plain)

	for i := range keys {
		r.delete(fmt.Sprintf("k%02d", i), "")
	}
	r.put("small", "2")
	r.commit()
	r.hub.Step()
	require.Less(t, r.hub.batch.bytes, completeBytes+2*size)
	require.Len(t, plain.read().Events, keys, "a watcher without previous records stays live")
	r.settle()
	for i := range keys {
		events := s.read().Events
		require.Len(t, events, 1)
		require.Equal(t, fmt.Sprintf("k%02d", i), string(events[0].PrevKv.Key))
	}
	require.Equal(t, []string{"0@83 small=2@83(was 1@42)"}, hear(last))
}

// The watchers of a large stream catch up in groups. There is a write within each round of the groups.
func TestCatchUp_LargeStreamBecomesLiveUnderSteadyWrites(t *testing.T) {
	const groups = 4
	r := newRig(t)
	r.put("other", "v")
	r.commit()
	_, stream := r.client(1 << 30)
	for i := range groups * mostServed {
		stream.Create(Request{Key: fmt.Append(nil, i), Start: 1})
	}
	for range 10 * groups {
		r.put("other", "v")
		r.commit()
		r.hub.Step()
		r.hub.Next()
		r.hub.Next()
	}
	require.Zero(t, r.hub.Stats().Slow)
}

// There is a write within each round of the streams.
func TestCatchUp_ManyStreamsBecomeLiveUnderSteadyWrites(t *testing.T) {
	const streams = 100
	r := newRig(t)
	r.put("other", "v")
	r.commit()
	for range streams {
		_, stream := r.client(1 << 30)
		stream.Create(Request{Key: []byte("k"), Start: 1})
	}
	for range 10 {
		r.put("other", "v")
		r.commit()
		r.hub.Step()
		for range streams / 2 {
			r.hub.Next()
		}
	}
	require.Zero(t, r.hub.Stats().Slow)
}

func TestProgress_PeriodicReachesAllWatchersOfAFullStream(t *testing.T) {
	const watchers = 200
	r := newRig(t)
	s, stream := r.client(1000)
	for range watchers {
		stream.Create(Request{Key: []byte("k"), Notify: true})
	}
	hear(s)
	var told []string
	for now := range time.Duration(150) {
		r.hub.Tick(now, 100, func(time.Duration) time.Duration { return 0 })
		some := hear(s)
		require.Less(t, len(some), watchers, "the sink has room for all responses")
		told = append(told, some...)
	}
	require.Len(t, told, watchers)
	require.Equal(t, fmt.Sprint(watchers-1, "@1"), told[watchers-1])
}

// One revision deletes many large values. The events and the response each take their size in memory once.
func TestBatch_LargeRevisionIsNotCopiedAsItGrows(t *testing.T) {
	const events, size = 3000, 10 << 10
	for _, fragment := range []bool{false, true} {
		b, w := &batch{number: 1}, &watcher{prev: true, fragment: fragment}
		c, prev := &mvcc.Change{Record: []byte("\x0a\x01k"), Tombstone: true}, make([]byte, size)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range events {
			b.event(c)
			b.add(w, 1)
			b.complete(i, c, prev)
		}
		out, _, _ := b.appendResponse(nil, w, Header{}, 1, b.size(w), 2*size)
		runtime.ReadMemStats(&after)
		require.Greater(t, len(out), events*size)
		require.Less(t, float64(after.TotalAlloc-before.TotalAlloc)/(events*size), 2.5, "fragments: %v", fragment)
	}
}
