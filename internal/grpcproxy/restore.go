package grpcproxy

import (
	"slices"

	"go.uber.org/zap"

	"etcd.alt/api/etcdserverpb"
)

// detectRestore is called with a member's answer and its revision. before is Proxy.seen from before the request was sent.
//
// If a write has a lower revision than that, the cluster was restored. Progress requests would then wait for the old
// revision, and shared watches would resume there. So detectRestore lowers Proxy.seen, and makes all watchers reconnect.
//
// A read proves nothing, even a linearizable one: it may come from a leasing cache, or from a sole voter that applies
// entries later than its learner.
func (p *Proxy) detectRestore(path string, answer raw, revision, before int64) {
	if revision == 0 || revision >= before || !answersWrite(path, answer) || !p.seen.CompareAndSwap(before, revision) {
		return
	}
	p.logger.Warn("the revision of the cluster has decreased, as after a snapshot restore: interrupting all watches",
		zap.Int64("previous-revision", before), zap.Int64("revision", revision))
	p.watches.interrupt()
}

// answersWrite reports whether an answer is that of a put or a delete, or of a transaction that has executed one.
func answersWrite(path string, answer raw) bool {
	if path != txnPath {
		return path == putPath || path == deletePath
	}
	var r etcdserverpb.TxnResponse
	return r.UnmarshalVTUnsafe(answer) == nil && slices.ContainsFunc(r.Responses, func(op *etcdserverpb.ResponseOp) bool {
		return op.GetResponsePut() != nil || op.GetResponseDeleteRange() != nil
	})
}
