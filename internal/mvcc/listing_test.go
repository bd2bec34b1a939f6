package mvcc

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/sim/disk"
)

// A listing with a stalled consumer holds only its first portion in memory. Such
// listings do not block others, even if there are more of them than turns.
func TestListing_StalledOnesBlockNoOthers(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1) // nothing is cached
	require.NoError(t, err)
	const keys, size = 2000, 500
	for i := range keys {
		u.Put(fmt.Appendf(nil, "%05d", i), make([]byte, size), 0)
		u.End()
	}
	view := commit(t, s, u)
	list := func() *Listing {
		l, err := view.List(everything(0), 1<<20)
		require.NoError(t, err)
		require.NoError(t, l.Pin(false))
		return l
	}
	read := func(l *Listing, see func(n int)) error {
		n := 0
		err := l.Each(func([]byte) error {
			n++
			see(n)
			return nil
		})
		if err == nil && n != keys {
			err = fmt.Errorf("%d of %d keys", n, keys)
		}
		l.Close()
		return err
	}
	turns := cap(view.keyspace.turns)
	stalled := make(chan error, 3*turns)
	may, begun := make(chan struct{}), make(chan struct{}, 3*turns)
	release := sync.OnceFunc(func() { close(may) })
	defer release() // before the store is closed
	for range cap(stalled) {
		l := list()
		go func() {
			stalled <- read(l, func(n int) {
				if n == 1 {
					begun <- struct{}{}
					<-may
				}
			})
		}()
	}
	for range cap(stalled) {
		select {
		case <-begun:
		case err := <-stalled:
			require.NoError(t, err)
		case <-time.After(time.Minute):
			t.Fatal("stalled listings block others")
		}
	}
	require.NoError(t, read(list(), func(int) {}))
	release()
	for range cap(stalled) {
		require.NoError(t, <-stalled)
	}

	l := list()
	defer l.Close()
	loaded := 0
	stop := errors.New("stalled")
	p := l.portion(func([]byte) error { return stop })
	inner := p.full
	p.full = func(part []found) error {
		loaded += len(part)
		return inner(part)
	}
	require.ErrorIs(t, l.walk(p.add), stop)
	require.LessOrEqual(t, loaded, firstPortion/size+1)
}

// If all turns are in use, a pinned listing waits for one until its reader is gone.
// Small listings need none.
func TestListing_WaitsForATurn(t *testing.T) {
	s := open(t, disk.New())
	defer s.Close()
	u, err := Load(s, 1, 1)
	require.NoError(t, err)
	u.Put([]byte("k"), []byte("v"), 0)
	u.End()
	view := commit(t, s, u)
	for range cap(view.keyspace.turns) {
		view.keyspace.turns <- struct{}{}
	}
	list := func() *Listing {
		l, err := view.List(everything(0), 1<<20)
		require.NoError(t, err)
		t.Cleanup(l.Close)
		return l
	}
	nothing := func([]byte) error { return nil }
	require.NoError(t, list().Each(nothing), "a listing without a pin needs no turn")
	gone := make(chan struct{})
	close(gone)
	l := list()
	require.NoError(t, l.Pin(false))
	l.InTurn(gone, func() { t.Error("the listing got a turn") })
	require.ErrorIs(t, l.Each(nothing), context.Canceled)

	turned := 0
	l = list()
	require.NoError(t, l.Pin(true))
	l.InTurn(t.Context().Done(), func() { turned++ })
	ended := make(chan error)
	go func() { ended <- l.Each(nothing) }()
	select {
	case err := <-ended:
		t.Fatal("the listing did not wait for its turn", err)
	case <-time.After(50 * time.Millisecond):
	}
	<-view.keyspace.turns
	require.NoError(t, <-ended)
	require.Equal(t, 1, turned)
}

// viewOfKeys returns a view with n keys. Their values have 100 bytes, and are not cached.
func viewOfKeys(t *testing.T, n int) *View {
	s := open(t, disk.New())
	t.Cleanup(func() { s.Close() })
	u, err := Load(s, 1, 1)
	require.NoError(t, err)
	for i := range n {
		u.Put(fmt.Appendf(nil, "%06d", i), make([]byte, 100), 0)
		u.End()
	}
	return commit(t, s, u)
}

// The ranges of a transaction share one budget, which counts only the selected keys.
func TestList_KeepsOnlyTheSelectedKeys(t *testing.T) {
	const keys, lists = 10_000, 32
	view := viewOfKeys(t, keys)
	for name, narrow := range map[string]func(*etcdserverpb.RangeRequest){
		"limit": func(r *etcdserverpb.RangeRequest) { r.SortOrder, r.Limit = etcdserverpb.RangeRequest_DESCEND, 1 },
		"by value": func(r *etcdserverpb.RangeRequest) {
			r.SortOrder, r.SortTarget, r.Limit = etcdserverpb.RangeRequest_ASCEND, etcdserverpb.RangeRequest_VALUE, 1
		},
		"filter": func(r *etcdserverpb.RangeRequest) { r.MinModRevision = view.Revision + 1 },
	} {
		r := everything(0)
		narrow(r)
		before := heap()
		var kept [lists]*Listing
		for i := range kept {
			var err error
			kept[i], err = view.List(r, 1<<30)
			require.NoError(t, err)
		}
		require.Less(t, heap()-before, float64(lists*keys*foundBytes/4), name)
		runtime.KeepAlive(kept)
	}
}

func TestList_ChecksTheBudgetBeforeItCollects(t *testing.T) {
	const keys = 10_000
	view, r := viewOfKeys(t, keys), everything(0)
	r.SortOrder = etcdserverpb.RangeRequest_DESCEND
	_, err := view.List(r, keys*foundBytes)
	require.NoError(t, err)
	allocations := testing.AllocsPerRun(10, func() { _, err = view.List(r, keys*foundBytes-1) })
	require.ErrorIs(t, err, errs.TooManyRequests)
	require.Less(t, allocations, 5.0)
}

func TestListing_KeysOnlyRecordsShareAllocations(t *testing.T) {
	const keys = 5000
	view, r := viewOfKeys(t, keys), everything(0)
	r.KeysOnly = true
	want, err := view.Range(r)
	require.NoError(t, err)
	got := make([][]byte, 0, keys)
	allocations := testing.AllocsPerRun(1, func() {
		l, err := view.List(r, 1<<20)
		require.NoError(t, err)
		defer l.Close()
		size := 0
		got = got[:0]
		require.NoError(t, l.Each(func(record []byte) error {
			got, size = append(got, record), size+fieldSize(len(record))
			return nil
		}))
		require.Equal(t, size, l.Size)
	})
	require.Equal(t, want.KVs, got)
	require.Less(t, allocations, keys/10.0)
}
