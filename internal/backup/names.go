package backup

import (
	"encoding/binary"
	"fmt"

	"etcd.alt/internal/store"
)

// The buckets of upstream's backend.
const (
	alarmBucket   = "alarm"
	authBucket    = "auth"
	rolesBucket   = "authRoles"
	usersBucket   = "authUsers"
	clusterBucket = "cluster"
	keyBucket     = "key"
	leaseBucket   = "lease"
	membersBucket = "members"
	removedBucket = "members_removed"
	metaBucket    = "meta"
)

// Keys in these buckets.
const (
	enabledKey          = "authEnabled"
	authRevisionKey     = "authRevision"
	clusterVersionKey   = "clusterVersion"
	downgradeKey        = "downgrade"
	indexKey            = "consistent_index"
	termKey             = "term"
	scheduledCompactKey = "scheduledCompactRev"
	finishedCompactKey  = "finishedCompactRev"
	storageVersionKey   = "storageVersion"
)

// A record's key is its revision, two numbers of 8 bytes with a byte between them. The key of
// a tombstone ends with a mark.
const (
	revisionBytes = 17
	revisionComma = '_'
	tombstoneMark = 't'
)

func appendRevision(b []byte, r store.Revision) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(r.Main))
	b = append(b, revisionComma)
	return binary.BigEndian.AppendUint64(b, uint64(r.Sub))
}

func parseRevision(key []byte) (r store.Revision, tombstone bool, err error) {
	tombstone = len(key) == revisionBytes+1 && key[revisionBytes] == tombstoneMark
	if len(key) != revisionBytes && !tombstone || key[8] != revisionComma {
		return r, false, fmt.Errorf("%q is not a revision", key)
	}
	r.Main, r.Sub = int64(binary.BigEndian.Uint64(key)), int64(binary.BigEndian.Uint64(key[9:]))
	if r.Main < 0 || r.Sub < 0 {
		return r, false, fmt.Errorf("%q is not a revision", key)
	}
	return r, tombstone, nil
}
