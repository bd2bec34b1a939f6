package grpcproxy

import (
	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/pbwire"
)

// detectRestore is called with the revision of a member's answer. before is Proxy.seen from before the request was sent.
// request is nil if it was not kept.
//
// If the current revision is lower than that, the cluster was restored to a lower revision. Progress requests would then wait
// for the old revision, and shared watches would resume there. So detectRestore lowers Proxy.seen, and makes all watchers reconnect.
func (p *Proxy) detectRestore(path string, request []byte, before, revision int64) {
	if revision == 0 || revision >= before || !isCurrent(path, request) || !p.seen.CompareAndSwap(before, revision) {
		return
	}
	p.logger.Warn("the revision of the cluster has decreased, as after a snapshot restore: interrupting all watches",
		zap.Int64("previous-revision", before), zap.Int64("revision", revision))
	p.watches.interrupt()
}

// isCurrent reports whether the answer to a request is known to have the cluster's current revision. A read of single keys
// may have an old one, because this proxy, or another one behind it, may have a leasing prefix.
func isCurrent(path string, request []byte) bool {
	switch path {
	case putPath, deletePath:
		return true
	case rangePath:
		var r etcdserverpb.RangeRequest
		return r.UnmarshalVTUnsafe(request) == nil && !r.Serializable && len(r.RangeEnd) > 0
	case txnPath:
		return request != nil && !pbwire.OnlyRanges(request)
	}
	return false
}
