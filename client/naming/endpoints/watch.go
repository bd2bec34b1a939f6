package endpoints

import (
	"context"
	"errors"
	"slices"
	"time"

	"etcd.alt/api/errs"
	"etcd.alt/client"
)

// relistPause is the time before the endpoints are listed again after their history was compacted.
const relistPause = 100 * time.Millisecond

// NewWatchChannel implements Manager.
func (m *manager) NewWatchChannel(ctx context.Context) (WatchChannel, error) {
	w := &watcher{m: m, known: map[string]bool{}, latest: map[string]*Update{}, unseen: map[string]bool{}, out: make(chan []*Update)}
	next, err := w.relist(ctx)
	if err != nil {
		return nil, err
	}
	if !m.client.Tasks().Go(func() { w.routineWatch(ctx, next) }) {
		return nil, client.ErrClosed
	}
	return w.out, nil
}

// watcher feeds one channel.
type watcher struct {
	m         *manager
	known     map[string]bool    // keys of the endpoints that exist once pending is applied
	pending   []*Update          // updates that the reader has not taken; replaced ones have no key
	latest    map[string]*Update // the newest of pending, by key
	unseen    map[string]bool    // keys in pending that the reader does not have
	begun     bool               // the reader has taken the first delivery
	out       chan []*Update
	compacted int64 // the compaction revision that ended the last watch
}

// relist adds the difference between the known endpoints and the present ones to pending. It
// returns the revision from which to watch.
func (w *watcher) relist(ctx context.Context) (next int64, err error) {
	all, revision, err := w.m.list(ctx, client.WithSerializable())
	if err == nil && revision < w.compacted { // the list of a lagging member may undo delivered updates
		all, revision, err = w.m.list(ctx)
	}
	if err != nil {
		return 0, err
	}
	for key := range w.known {
		if _, there := all[key]; !there {
			w.note(&Update{Op: Delete, Key: key})
		}
	}
	for key, e := range all {
		w.note(&Update{Op: Add, Key: key, Endpoint: e})
	}
	return revision + 1, nil
}

// note adds an update to pending, in place of an older one with the same key. If the reader does not have a deleted endpoint, it gets no update.
func (w *watcher) note(u *Update) {
	if u.Op == Delete && !w.known[u.Key] {
		return
	}
	if old := w.latest[u.Key]; old != nil {
		old.Key = ""
	} else if !w.known[u.Key] {
		w.unseen[u.Key] = true
	}
	if u.Op == Add {
		w.known[u.Key] = true
	} else {
		delete(w.known, u.Key)
	}
	if u.Op == Delete && w.unseen[u.Key] {
		delete(w.unseen, u.Key)
		delete(w.latest, u.Key)
		return
	}
	w.pending, w.latest[u.Key] = append(w.pending, u), u
}

// routineWatch follows the changes, starting at the given revision. After a compaction it lists the
// endpoints again, and repeats that while the member is busy. Any other error ends it.
func (w *watcher) routineWatch(ctx context.Context, next int64) {
	defer close(w.out)
	for {
		err := w.follow(ctx, next)
		for errors.Is(err, errs.Compacted) || errors.Is(err, errs.TooManyRequests) {
			select {
			case <-time.After(relistPause):
			case <-ctx.Done():
				return
			}
			next, err = w.relist(ctx)
		}
		if err != nil {
			return
		}
	}
}

// follow runs one watch of the client, and returns the error that ends it; context.Canceled if ctx has ended.
func (w *watcher) follow(ctx context.Context, next int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := w.m.client.Watch(ctx, w.m.prefix, client.WithPrefix(), client.WithRev(next))
	for {
		if len(w.pending) > len(w.latest) {
			w.pending = slices.DeleteFunc(w.pending, func(u *Update) bool { return u.Key == "" })
		}
		var out chan []*Update
		if len(w.pending) > 0 || !w.begun {
			out = w.out
		}
		select {
		case out <- w.pending:
			w.pending, w.latest, w.unseen, w.begun = nil, map[string]*Update{}, map[string]bool{}, true
		case res, ok := <-changes:
			if !ok {
				return context.Canceled
			}
			if err := res.Err(); err != nil {
				w.compacted = res.CompactRevision
				return err
			}
			for _, e := range res.Events {
				w.take(e)
			}
		}
	}
}

func (w *watcher) take(e *client.Event) {
	key := string(e.Kv.Key)
	if e.Type == client.EventPut {
		if endpoint, ok := decode(e.Kv); ok {
			w.note(&Update{Op: Add, Key: key, Endpoint: endpoint})
			return
		}
	}
	w.note(&Update{Op: Delete, Key: key})
}
