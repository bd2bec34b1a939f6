// Package cache keeps a copy of all keys with a prefix in memory, and updates it from a watch.
//
//	settings, err := cache.New(ctx, c, "settings/")
//	defer settings.Close()
//	kv, ok := settings.View().Get("settings/color")
//
// A View is the state of the keys at one revision. It never changes, so all reads from it are consistent with
// each other. Reads need no request and no lock.
//
// # Guarantees
//
//   - A View has exactly the keys and values that the cluster had at its revision.
//   - The revision of Cache.View never decreases, even if connections or members are lost.
//   - Cache.View may be behind the cluster. To get a View that includes a write, pass the revision of the
//     write's response to Wait. Latest returns a View that includes all writes that any client finished
//     before the call.
//
// A View does not show whether the cache is connected. Without a connection the cache falls further and
// further behind, and Latest blocks. Wait and Latest need members of etcd 3.5.8 or later.
//
// The copy takes memory for all keys and values. A View that is still referenced also keeps its values
// in memory after they have been replaced in the cache.
package cache

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidwall/btree/v2"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/client/mirror"
)

// ErrClosed is returned by a cache that was closed.
var ErrClosed = errors.New("cache: closed")

// ErrRestored ends a cache if Latest finds the cluster at a lower revision than the cache. The program must create a new cache.
var ErrRestored = errors.New("cache: the revision of the cluster has decreased, as after a snapshot restore")

type tree = btree.Map[string, *client.KeyValue]

// View is the state of a cache at one revision. It is safe for concurrent use.
type View struct {
	revision int64
	keys     *tree // is never changed
}

// Revision returns the revision of the view.
func (v *View) Revision() int64 { return v.revision }

// Len returns the number of keys.
func (v *View) Len() int { return v.keys.Len() }

// Get returns a key with its value and revisions. The caller must not modify the result.
func (v *View) Get(key string) (*client.KeyValue, bool) { return v.keys.Lookup(key) }

// Prefix returns all keys that begin with prefix, in key order. The caller must not modify them.
func (v *View) Prefix(prefix string) iter.Seq[*client.KeyValue] {
	return func(yield func(*client.KeyValue) bool) {
		for key, kv := range v.keys.Ascend(prefix) {
			if !strings.HasPrefix(key, prefix) || !yield(kv) {
				return
			}
		}
	}
}

// Cache is a copy of all keys with a prefix. It is safe for concurrent use.
type Cache struct {
	client *client.Client
	prefix string
	stream string // see onStream
	keys   *tree  // belongs to routineFollow
	view   atomic.Pointer[View]
	cancel context.CancelCauseFunc
	done   chan struct{}
	err    error // set before done is closed

	waiters waiters
	again   *time.Ticker // each tick makes one caller of Wait repeat the progress request
}

// New reads all keys with the prefix and returns the cache. ctx bounds only this initial read. An empty prefix
// stands for all keys.
func New(ctx context.Context, c *client.Client, prefix string) (*Cache, error) {
	k := &Cache{client: c, prefix: prefix, stream: "cache-" + rand.Text(), done: make(chan struct{})}
	if err := k.fill(ctx); err != nil {
		return nil, fmt.Errorf("cache: read the keys with prefix %q: %w", prefix, err)
	}
	following, cancel := context.WithCancelCause(context.Background())
	k.cancel, k.again = cancel, time.NewTicker(progressPause)
	if !c.Tasks().Go(func() { k.routineFollow(following) }) {
		cancel(nil)
		return nil, client.ErrClosed
	}
	return k, nil
}

// View returns the newest state that the cache has.
func (k *Cache) View() *View { return k.view.Load() }

// progressPause is the time between two progress requests of Wait.
const progressPause = 100 * time.Millisecond

// Wait blocks until the cache has reached revision, and returns a view of that revision or a later one. It
// returns an error if ctx or the cache ends first.
func (k *Cache) Wait(ctx context.Context, revision int64) (*View, error) {
	if v, err := k.reached(revision); v != nil || err != nil {
		return v, err
	}
	published, leave := k.waiters.add(revision)
	defer leave()
	for {
		if v, err := k.reached(revision); v != nil || err != nil {
			return v, err
		}
		// The revision may belong to a key outside the prefix. The watch reports such a revision only on request.
		k.client.RequestProgressOf(k.onStream(context.Background()))
		select {
		case <-published:
		case <-k.again.C:
		case <-k.done:
			return nil, k.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// reached returns the newest view, or nil if that is below revision.
func (k *Cache) reached(revision int64) (*View, error) {
	if errors.Is(k.Err(), ErrRestored) { // the revisions of the view are not those of the cluster
		return nil, ErrRestored
	}
	if v := k.View(); v.revision >= revision {
		return v, nil
	}
	return nil, nil
}

// Latest returns a view that has all writes that were finished before the call. It makes a linearizable
// read, and may wait for the watch. See also ErrRestored.
func (k *Cache) Latest(ctx context.Context) (*View, error) {
	key := k.prefix
	if key == "" {
		key = "\x00"
	}
	known := k.View().revision
	// Read a range, because a Leasing client may answer a single-key read with an old revision.
	res, err := k.client.Get(ctx, key, client.WithRange(key+"\x00"), client.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	if res.Header.Revision < known || errors.Is(k.Err(), ErrRestored) {
		k.cancel(ErrRestored)
		<-k.done
		return nil, ErrRestored
	}
	return k.Wait(ctx, res.Header.Revision)
}

// Done returns a channel that is closed when the cache is no longer updated: after Close, after the client was
// closed, after ErrRestored, or if its user has lost the permission to read the prefix. View still returns the last state.
func (k *Cache) Done() <-chan struct{} { return k.done }

// Err returns why the cache is no longer updated, and nil while it is.
func (k *Cache) Err() error {
	select {
	case <-k.done:
		return k.err
	default:
		return nil
	}
}

// Close ends the updates, and waits for the goroutine of the cache.
func (k *Cache) Close() {
	k.cancel(ErrClosed)
	<-k.done
}

// publish stores a copy of k.keys as the view at revision, and wakes the callers of Wait that it satisfies.
func (k *Cache) publish(revision int64) {
	k.view.Store(&View{revision: revision, keys: k.keys.Clone()})
	k.waiters.wake(revision)
}

// fill reads all keys at one revision.
func (k *Cache) fill(ctx context.Context) error {
	for {
		err := k.copy(ctx)
		if !errors.Is(err, errs.Compacted) { // start again if the revision was compacted between two pages
			return err
		}
	}
}

// busyPause is the time before a busy member is asked for the keys again.
const busyPause = 500 * time.Millisecond

// refill calls fill until the member is not busy. One compaction may make many caches read their keys at once.
func (k *Cache) refill(ctx context.Context) error {
	for {
		if err := k.fill(ctx); !errors.Is(err, errs.TooManyRequests) {
			return err
		}
		select {
		case <-time.After(busyPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (k *Cache) copy(ctx context.Context) error {
	keys, source := new(tree), mirror.NewSyncer(k.client, k.prefix, 0)
	for page, err := range source.SyncBase(ctx) {
		if err != nil {
			return err
		}
		for _, kv := range page.Kvs {
			keys.Set(string(kv.Key), kv)
		}
	}
	k.keys = keys
	k.publish(source.Revision())
	return nil
}

func (k *Cache) routineFollow(ctx context.Context) {
	defer close(k.done)
	defer k.again.Stop()
	for {
		err := k.follow(ctx)
		if errors.Is(err, errs.Compacted) {
			err = k.refill(ctx)
		}
		switch {
		case ctx.Err() != nil:
			k.err = context.Cause(ctx)
			return
		case err != nil:
			k.err = err
			return
		}
	}
}

// onStream selects a separate stream for the watch of this cache. A watch of a future revision would stop the progress
// responses of a shared stream. With upstream's etcd, that includes the watch of a new cache, which begins at the next revision.
func (k *Cache) onStream(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "watch-stream", k.stream)
}

// follow applies changes until the watch ends.
func (k *Cache) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(k.onStream(ctx))
	defer cancel()
	for res := range mirror.NewSyncer(k.client, k.prefix, k.View().revision).SyncUpdates(ctx) {
		if err := res.Err(); err != nil {
			return err
		}
		revision := res.Header.GetRevision() // without events: a progress notification up to this revision
		for _, e := range res.Events {
			if e.Type == client.EventPut {
				k.keys.Set(string(e.Kv.Key), e.Kv)
			} else {
				k.keys.Delete(string(e.Kv.Key))
			}
			revision = e.Kv.ModRevision
		}
		if revision > k.View().revision {
			k.publish(revision)
		}
	}
	return ctx.Err()
}
