package machine

import (
	"encoding/binary"
	"encoding/json"
	"hash/crc32"

	"etcd.alt/internal/lease"
)

// Hash returns the hash of the replicated state: CRC-32C over the keyspace (see mvcc.View.Hash), the members, the
// alarms, the version of the cluster and the leases. Users and roles, removed members and the target of a downgrade are
// not included. Members of this implementation with equal states have equal hashes. See mvcc.View.HashWhile for the
// function wanted and for the errors.
func (v *View) Hash(wanted func() error) (uint32, error) {
	keys, err := v.Keys.HashWhile(0, wanted)
	if err != nil {
		return 0, err
	}
	b := binary.BigEndian.AppendUint32(nil, keys.Hash)
	b = binary.BigEndian.AppendUint64(b, uint64(keys.Revision))
	for _, m := range v.Members.Members {
		one, err := json.Marshal(m)
		if err != nil {
			return 0, err
		}
		b = append(b, one...)
	}
	for _, a := range v.Members.Alarms {
		b = binary.BigEndian.AppendUint64(b, a.MemberID)
		b = binary.BigEndian.AppendUint32(b, uint32(a.Type))
	}
	b = append(b, v.Members.Version...)
	v.Leases.Each(func(l lease.Lease) bool {
		b = binary.BigEndian.AppendUint64(b, uint64(l.ID))
		b = binary.BigEndian.AppendUint64(b, uint64(l.TTL))
		b = binary.BigEndian.AppendUint64(b, uint64(l.Remaining))
		return true
	})
	return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)), nil
}
