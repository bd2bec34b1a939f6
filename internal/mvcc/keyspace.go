package mvcc

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"etcd.alt/internal/store"
)

// Keyspace reads the values of versions, from the cache or from the store.
type Keyspace struct {
	store  *store.Store
	cache  *cache
	writer *writer
	marker int64 // see Marker
	// sweeping is the highest revision up to which a sweep has begun to delete. A read below it may miss
	// versions. A reader of an older view checks it after its reads.
	sweeping atomic.Int64
	pins     pins
	hashes   hashes
	turns    chan struct{} // semaphore for lists that read the disk; see turnReader

	updateReads atomic.Uint64 // counts the beginning and the end of each read of the Update, so it is odd during one

	shortcuts  shortcuts
	pageCounts pageCounts
}

// compactedMeta is the name of the store's record of the compacted revision, which has 8 bytes,
// big-endian.
const compactedMeta = "compacted"

// never is the compacted revision of a keyspace that was never compacted.
const never = -1

// Load reads the keyspace from the store. revision is that of the store's applied record, and
// cacheBytes is the size of the cache. The returned Update is the only one of the keyspace.
func Load(s *store.Store, revision, cacheBytes int64) (*Update, error) {
	return LoadContext(context.Background(), s, revision, cacheBytes, math.MaxInt64)
}

// LoadContext is like Load. If ctx ends while the index is built, it stops and returns the error of ctx.
// It takes up to about spareBytes of memory, or the size of the index if that is more. With fewer spareBytes it takes longer.
func LoadContext(ctx context.Context, s *store.Store, revision, cacheBytes, spareBytes int64) (*Update, error) {
	k := &Keyspace{store: s, cache: newCache(cacheBytes), writer: newWriter(), turns: make(chan struct{}, max(fewTurns, runtime.GOMAXPROCS(0)))}
	u := &Update{keyspace: k, revision: max(revision, 1), compacted: never}
	compacted, ok, err := Compacted(s)
	if err != nil {
		return nil, fmt.Errorf("mvcc: read the compacted revision: %w", err)
	} else if ok {
		u.compacted = compacted
	}
	if k.marker, err = Marker(s); err != nil {
		return nil, err
	}
	u.saved = u.compacted
	k.sweeping.Store(never)
	if err := u.readIndex(ctx, spareBytes); err != nil {
		return nil, err
	}
	if err := refuseForeignSegments(s); err != nil {
		return nil, err
	}
	u.epochs = epochs{floor: u.revision, kept: keptEpochs}
	u.inUse -= u.garbage.compact(u.compacted)
	if u.garbage.due(u.compacted) { // an interrupted sweep has left garbage
		u.garbage.compactions = append(u.garbage.compactions, compaction{revision: u.compacted, before: never})
	}
	return u, nil
}

// ScaleCache makes the size of the cache follow the size of the data, from the next Publish on. The
// cacheBytes of Load become its upper limit.
func (u *Update) ScaleCache() { u.keyspace.cache.scaled = true }

// load returns the record of a version, from the cache or from the store. It caches the record.
func (k *Keyspace) load(v *version) ([]byte, error) {
	if kv := k.cache.get(v); kv != nil {
		return kv, nil
	}
	if v.size == 0 {
		return nil, errors.New("the version is a tombstone")
	}
	kv, _, err := k.store.RecordSized(v.record(), make([]byte, 0, v.size))
	if err == nil {
		k.cache.put(v, kv)
	}
	return kv, err
}

// loadForUpdate is load for the goroutine of the Update.
func (k *Keyspace) loadForUpdate(v *version) ([]byte, error) {
	k.updateReads.Add(1)
	defer k.updateReads.Add(1)
	return k.load(v)
}

// aloneBelow is the smallest number of records that is worth a goroutine. loadMany uses two goroutines if at
// least twice as many records are not cached.
const aloneBelow = 64

// loadMany reads the records of a part of a list. It offers a record to the cache only if it is the only one, because
// long lists are seldom read again soon. Records that are not cached are in buf, or in the larger buffer that it returns.
func (k *Keyspace) loadMany(list []found, buf []byte) ([]byte, error) {
	cold := k.warm(list)
	if len(list) == 1 && len(cold) == 1 && k.cache.wants(cold[0].version) {
		kv, err := k.load(cold[0].version)
		cold[0].kv = kv
		return buf, err
	}
	buf = placeIn(buf, cold)
	if len(cold) < 2*aloneBelow {
		_, err := k.readCold(cold)
		return buf, err
	}
	// The halves are in different blocks of the store.
	var err error
	var other sync.WaitGroup
	half := len(cold) / 2
	other.Go(func() { _, err = k.readCold(cold[half:]) })
	_, first := k.readCold(cold[:half])
	other.Wait()
	return buf, errors.Join(first, err)
}

// warm fills in the cached records, and returns the others in the order of their revisions.
func (k *Keyspace) warm(list []found) (cold []*found) {
	for i := range list {
		f := &list[i]
		if f.kv != nil {
			continue
		}
		if f.kv = k.cache.get(f.version); f.kv == nil {
			cold = append(slices.Grow(cold, len(list)-i), f)
		}
	}
	sortByRevision(cold)
	return cold
}

func sortByRevision(list []*found) {
	slices.SortFunc(list, func(a, b *found) int { return compareRevisions(a.version, b.version) })
}

// placeIn gives each record of list a place in buf, or in a larger buffer, which it returns.
func placeIn(buf []byte, list []*found) []byte {
	size := 0
	for _, f := range list {
		size += int(f.version.size)
	}
	if cap(buf) < size {
		buf = make([]byte, size)
	}
	rest := buf[:size]
	for _, f := range list {
		f.kv, rest = rest[:f.version.size:f.version.size], rest[f.version.size:]
	}
	return buf
}

// readCold reads records from the store to their places. They must be in the order of their revisions.
// onDisk is the number of records that were not in memory.
func (k *Keyspace) readCold(list []*found) (onDisk int, err error) {
	if len(list) == 0 {
		return 0, nil
	}
	wanted := make([]store.Wanted, len(list))
	for i, f := range list {
		wanted[i] = f.version.record()
	}
	var wrong error
	onDisk, err = k.store.ReadRecords(wanted, func(i int, record []byte) { wrong = errors.Join(wrong, list[i].take(record)) })
	return onDisk, errors.Join(err, wrong)
}
