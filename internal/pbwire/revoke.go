package pbwire

import (
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/etcdserverpb"
)

// RevokedLease reports whether an encoded InternalRaftRequest revokes a lease, and returns its ID. It decodes no other request.
func RevokedLease(request []byte) (id int64, revokes bool) {
	var r etcdserverpb.LeaseRevokeRequest
	err := eachField(request, func(field protowire.Number, value []byte) error {
		if field != fieldRequestRevoke {
			return nil
		}
		revokes = true
		return r.UnmarshalVT(value)
	})
	return r.ID, revokes && err == nil
}
