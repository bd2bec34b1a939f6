package member

import (
	"cmp"
	"crypto/sha1"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
)

// ID returns the id of a member: the first eight bytes of the SHA-1 of its sorted peer URLs and a
// salt. The salt of the first members is the cluster's token. The salt of later ones is the time of
// the request (LaterSalt).
func ID(peerURLs []string, salt string) uint64 {
	urls := slices.Clone(peerURLs)
	slices.Sort(urls)
	sum := sha1.Sum([]byte(strings.Join(urls, "") + salt))
	return binary.BigEndian.Uint64(sum[:8])
}

// LaterSalt returns the salt of a member that is added at the given Unix time, in seconds.
func LaterSalt(unix int64) string { return strconv.FormatInt(unix, 10) }

// ClusterID returns the id of a cluster from the ids of its initial members.
func ClusterID(ids []uint64) uint64 {
	ids = slices.Clone(ids)
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Compare(a, b) })
	var b []byte
	for _, id := range ids {
		b = binary.BigEndian.AppendUint64(b, id)
	}
	sum := sha1.Sum(b)
	return binary.BigEndian.Uint64(sum[:8])
}

// NewID returns the id of a member that is added at the given Unix time, in seconds. Ids are never reused. If a
// member with the same URLs was removed in the same second, the next second is used as the salt.
func (v *View) NewID(peerURLs []string, unix int64) uint64 {
	for {
		id := ID(peerURLs, LaterSalt(unix))
		if !v.IsRemoved(id) {
			return id
		}
		unix++
	}
}
