package client

import (
	"errors"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// Ordered returns a client whose reads never go back in time. Reads with WithSerializable are answered by
// any member, and one may be behind another. The client compares the revision of each answer with the
// highest one that it had seen before the call, including in writes and watch events. If an answer is
// older, the client asks again, and so reaches the other members in turn, until ctx ends. It does the same if
// a member refuses a Get at such a revision as a future one.
//
// Reads without WithSerializable are always ordered. Responses of GetStream are not checked. The client
// shares connections with c, but tracks its own highest revision. Close of either closes both.
func (c *Client) Ordered() *Client {
	o := *c
	o.order = &order{}
	return &o
}

// order has the highest revision that a client has seen. All methods may be called on nil.
type order struct{ seen atomic.Int64 }

func (o *order) last() int64 {
	if o == nil {
		return 0
	}
	return o.seen.Load()
}

// note raises the highest seen revision to revision.
func (o *order) note(revision int64) {
	if o == nil {
		return
	}
	for {
		seen := o.seen.Load()
		if revision <= seen || o.seen.CompareAndSwap(seen, revision) {
			return
		}
	}
}

// errOlder makes the client repeat a read.
var errOlder = status.Error(codes.Unavailable, "client: the member is behind an answer that this client has seen")

// check returns errOlder if res answers a read and its revision is below seen. Otherwise it records the
// revision of res.
func (o *order) check(m method, res proto.Message, seen int64) error {
	if o == nil {
		return nil
	}
	h, ok := res.(interface{ GetHeader() *ResponseHeader })
	if !ok || h.GetHeader().GetRevision() == 0 { // membership responses have no revision
		return nil
	}
	revision := h.GetHeader().GetRevision()
	if m.local = false; (m == methodRange || m == methodReadTxn) && revision < seen {
		proto.Reset(res)
		return errOlder
	}
	o.note(revision)
	return nil
}

// lags reports whether a member has refused a serializable range at a revision that the client has already seen.
func lags(req proto.Message, err error, seen int64) bool {
	r, ok := req.(*etcdserverpb.RangeRequest)
	return ok && r.Serializable && r.Revision <= seen && errors.Is(err, errs.FutureRev)
}
