package client

import (
	"context"
	"time"
)

// With more than crowded leased keys, each tick gives up at most maxEvicted keys that were not fetched for unusedFor. Otherwise
// keys that are read once would fill the cache for good.
const (
	crowded    = maxLeased * 3 / 4
	maxEvicted = 1000
	unusedFor  = time.Minute
)

// evict frees expired values, and gives up unused keys of a crowded cache. A task deletes their leasing keys until ctx ends.
func (l *leasing) evict(ctx context.Context, now time.Time) {
	if unused := l.dropExpired(now); len(unused) > 0 {
		l.c.tasks.Go(func() {
			for _, kv := range unused {
				l.routineGiveUp(ctx, kv)
			}
		})
	}
}

// dropExpired does the part of evict in memory, and returns the leasing keys to delete.
func (l *leasing) dropExpired(now time.Time) (unused []*KeyValue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, until := range l.mu.contested {
		if now.After(until) {
			delete(l.mu.contested, key)
		}
	}
	for key, one := range l.mu.held {
		age := now.Sub(one.read)
		if age > leasedFor {
			one.kv, one.header = nil, nil
		}
		if age > unusedFor && one.created != 0 && one.writing == 0 && len(l.mu.held) > crowded && len(unused) < maxEvicted {
			l.leaveLocked(key, one, contested)
			unused = append(unused, &KeyValue{Key: l.name([]byte(key)), CreateRevision: one.created})
		}
	}
	return unused
}
