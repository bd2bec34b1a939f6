// Package mirror copies all keys with a prefix, and then follows their changes.
//
//	s := mirror.NewSyncer(c, "config/", 0)
//	for page, err := range s.SyncBase(ctx) { ... } // all keys at one revision
//	for res := range s.SyncUpdates(ctx) { ... }    // all changes after it
//
// The two parts fit together: no change is left out, and none comes twice. "etcdctl make-mirror" uses this
// package to copy keys to another cluster.
package mirror

import (
	"context"
	"iter"

	"etcd.alt/client"
)

// The sizes of the pages of SyncBase. A request can limit only the number of keys, so the bytes are estimated from
// the previous page.
const (
	firstPageKeys = 32
	maxPageKeys   = 1000
	pageBytes     = 16 << 20
)

// Syncer reads the keys with a prefix at one revision, and the changes after it. It must be used by one
// goroutine at a time.
type Syncer struct {
	client   *client.Client
	prefix   string
	revision int64
}

// NewSyncer returns a Syncer for all keys with a prefix, "" for all keys. revision is the revision of the
// copy; 0 stands for the current one.
func NewSyncer(c *client.Client, prefix string, revision int64) *Syncer {
	return &Syncer{client: c, prefix: prefix, revision: revision}
}

// Revision returns the revision of the copy. If 0 was passed to NewSyncer, Revision returns 0 until SyncBase
// has read its first page.
func (s *Syncer) Revision() int64 { return s.revision }

// SyncBase returns all keys at the revision of the copy, in pages. An error is the last element. It is
// errs.Compacted if the cluster has dropped the revision before all pages were read. Then a new Syncer can start
// again.
func (s *Syncer) SyncBase(ctx context.Context) iter.Seq2[*client.GetResponse, error] {
	return func(yield func(*client.GetResponse, error) bool) {
		key, end := s.prefix, client.PrefixEnd(s.prefix)
		if key == "" {
			key = "\x00"
		}
		for limit := int64(firstPageKeys); ; {
			page, err := s.client.Get(ctx, key, client.WithRange(end), client.WithRev(s.revision), client.WithLimit(limit))
			if err != nil {
				yield(nil, err)
				return
			}
			if s.revision == 0 {
				s.revision = page.Header.GetRevision()
			}
			next := ""
			if page.More {
				next, limit = string(page.Kvs[len(page.Kvs)-1].Key)+"\x00", nextLimit(page.Kvs)
			}
			if !yield(page, nil) || next == "" {
				return
			}
			key = next
		}
	}
}

// nextLimit returns the number of keys for the page after one that is not empty.
func nextLimit(page []*client.KeyValue) int64 {
	var bytes int64
	for _, kv := range page {
		bytes += int64(len(kv.Key) + len(kv.Value))
	}
	return min(max(pageBytes*int64(len(page))/max(bytes, 1), 1), maxPageKeys)
}

// SyncUpdates watches all changes after the revision of the copy. If that revision is not known yet, because
// SyncBase has read nothing, the watch begins with the next change.
func (s *Syncer) SyncUpdates(ctx context.Context) client.WatchChan {
	options := []client.OpOption{client.WithPrefix()}
	if s.revision > 0 {
		options = append(options, client.WithRev(s.revision+1))
	}
	return s.client.Watch(ctx, s.prefix, options...)
}
