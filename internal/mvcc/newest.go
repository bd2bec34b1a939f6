package mvcc

import (
	"bytes"
	"context"
	"errors"

	"etcd.alt/internal/store"
)

// IsNewest reports whether s has no version of key after rev. It needs no index: it reads the later entries up to the
// next version of key.
func IsNewest(s *store.Store, key []byte, rev store.Revision) (bool, error) {
	errReplaced := errors.New("the key has a later version")
	rev.Sub++
	err := eachEntry(context.Background(), s, rev, store.Revision{}, func(rev store.Revision, entry []byte, tombstone bool) error {
		other, _, err := decodeEntry(entry, rev, tombstone)
		if err == nil && bytes.Equal(other, key) {
			return errReplaced
		}
		return err
	})
	if errors.Is(err, errReplaced) {
		return false, nil
	}
	return err == nil, err
}
