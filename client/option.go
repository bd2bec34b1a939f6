package client

import "etcd.alt/api/etcdserverpb"

// OpOption is an option of an operation. An option that the operation does not support makes it
// invalid.
type OpOption func(*Op)

// SortTarget is the field by which WithSort sorts.
type SortTarget = etcdserverpb.RangeRequest_SortTarget

// SortOrder is the direction in which WithSort sorts.
type SortOrder = etcdserverpb.RangeRequest_SortOrder

// The fields and directions of WithSort.
const (
	SortByKey            = etcdserverpb.RangeRequest_KEY
	SortByVersion        = etcdserverpb.RangeRequest_VERSION
	SortByCreateRevision = etcdserverpb.RangeRequest_CREATE
	SortByModRevision    = etcdserverpb.RangeRequest_MOD
	SortByValue          = etcdserverpb.RangeRequest_VALUE

	SortNone    = etcdserverpb.RangeRequest_NONE
	SortAscend  = etcdserverpb.RangeRequest_ASCEND
	SortDescend = etcdserverpb.RangeRequest_DESCEND
)

func flag(o option) OpOption { return func(op *Op) { op.set |= o } }

// WithPrefix selects all keys that begin with the key. An empty key stands for all keys.
func WithPrefix() OpOption { return flag(optPrefix) }

// WithFromKey selects the key and all keys after it. An empty key stands for all keys.
func WithFromKey() OpOption { return flag(optFromKey) }

// WithRange selects the keys from the key up to, but not including, end.
func WithRange(end string) OpOption {
	return func(op *Op) { op.set, op.end = op.set|optRange, []byte(end) }
}

// WithRev reads the keys as they were at a revision; 0 stands for the current one. A watch begins at this revision.
func WithRev(rev int64) OpOption {
	return func(op *Op) { op.set, op.rev = op.set|optRev, rev }
}

// WithLimit limits the number of keys in the response; 0 stands for no limit.
func WithLimit(limit int64) OpOption {
	return func(op *Op) { op.set, op.limit = op.set|optLimit, limit }
}

// WithSort sorts the keys. The default is the ascending order of the keys.
func WithSort(target SortTarget, order SortOrder) OpOption {
	return func(op *Op) {
		if target == SortByKey && order == SortAscend {
			order = SortNone
		}
		op.set, op.target, op.order = op.set|optSort, target, order
	}
}

// WithSerializable lets the member answer from its own data, which may be old. Such a read needs no
// majority. See Client.Ordered.
func WithSerializable() OpOption { return flag(optSerializable) }

// WithKeysOnly returns the keys without their values.
func WithKeysOnly() OpOption { return flag(optKeysOnly) }

// WithCountOnly returns only the number of keys.
func WithCountOnly() OpOption { return flag(optCountOnly) }

// WithMinModRev excludes keys whose last write was before a revision.
func WithMinModRev(rev int64) OpOption {
	return func(op *Op) { op.set, op.minMod = op.set|optMinMod, rev }
}

// WithMaxModRev excludes keys whose last write was after a revision.
func WithMaxModRev(rev int64) OpOption {
	return func(op *Op) { op.set, op.maxMod = op.set|optMaxMod, rev }
}

// WithMinCreateRev excludes keys that were created before a revision.
func WithMinCreateRev(rev int64) OpOption {
	return func(op *Op) { op.set, op.minCreate = op.set|optMinCreate, rev }
}

// WithMaxCreateRev excludes keys that were created after a revision.
func WithMaxCreateRev(rev int64) OpOption {
	return func(op *Op) { op.set, op.maxCreate = op.set|optMaxCreate, rev }
}

// WithPrevKV returns the previous state of the keys that a put or a delete changes. A watch returns
// it with each event.
func WithPrevKV() OpOption { return flag(optPrevKV) }

// WithLease attaches the key to a lease. The key is deleted when the lease ends.
func WithLease(id LeaseID) OpOption {
	return func(op *Op) { op.set, op.lease = op.set|optLease, id }
}

// WithIgnoreValue keeps the current value of the key.
func WithIgnoreValue() OpOption { return flag(optIgnoreValue) }

// WithIgnoreLease keeps the current lease of the key.
func WithIgnoreLease() OpOption { return flag(optIgnoreLease) }

// WithProgressNotify makes a watch without events report its revision regularly. The server decides
// how often; the default is ten minutes.
func WithProgressNotify() OpOption { return flag(optProgress) }

// WithCreatedNotify makes a watch return a response when a member has created it.
func WithCreatedNotify() OpOption { return flag(optCreated) }

// WithFilterPut excludes puts from a watch.
func WithFilterPut() OpOption { return flag(optNoPut) }

// WithFilterDelete excludes deletes from a watch.
func WithFilterDelete() OpOption { return flag(optNoDelete) }

// WithFragment lets the server divide large responses of a watch into several messages. The client
// still returns whole responses.
func WithFragment() OpOption { return flag(optFragment) }
