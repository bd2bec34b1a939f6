package service

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/rpc"
)

// Log lines describe requests as upstream does: with their keys, but only the sizes of their
// values. Passwords and tokens are left out.

// mostDescribed limits the bytes of a description, because a request may have very many
// operations.
const mostDescribed = 4 << 10

// description is a message in the text format of protocol buffers.
type description struct{ strings.Builder }

func (d *description) full() bool { return d.Len() > mostDescribed }

// text returns the description, cut if it is too long.
func (d *description) text() string {
	if d.full() {
		return d.String()[:mostDescribed] + "…"
	}
	return d.String()
}

func (d *description) bytes(name string, v []byte) {
	if len(v) > 0 {
		// The method text cuts the description at mostDescribed, so the rest of v need not be
		// quoted.
		d.WriteString(name + ":" + strconv.Quote(string(v[:min(len(v), mostDescribed)])) + " ")
	}
}

func (d *description) int(name string, v int64) {
	if v != 0 {
		fmt.Fprintf(d, "%s:%d ", name, v)
	}
}

func (d *description) flag(name string, v bool) {
	if v {
		d.WriteString(name + ":true ")
	}
}

// message writes a field that is a message. It calls inside to write the fields of that message.
func (d *description) message(name string, inside func()) {
	d.WriteString(name + ":<")
	inside()
	d.WriteString("> ")
}

func (d *description) rangeRequest(r *etcdserverpb.RangeRequest) {
	d.bytes("key", r.Key)
	d.bytes("range_end", r.RangeEnd)
	d.int("limit", r.Limit)
	d.int("revision", r.Revision)
	if r.SortOrder != 0 {
		d.WriteString("sort_order:" + r.SortOrder.String() + " ")
	}
	if r.SortTarget != 0 {
		d.WriteString("sort_target:" + r.SortTarget.String() + " ")
	}
	d.flag("serializable", r.Serializable)
	d.flag("keys_only", r.KeysOnly)
	d.flag("count_only", r.CountOnly)
	d.int("min_mod_revision", r.MinModRevision)
	d.int("max_mod_revision", r.MaxModRevision)
	d.int("min_create_revision", r.MinCreateRevision)
	d.int("max_create_revision", r.MaxCreateRevision)
}

func (d *description) put(r *etcdserverpb.PutRequest) {
	d.bytes("key", r.Key)
	fmt.Fprintf(d, "value_size:%d ", len(r.Value))
	d.int("lease", r.Lease)
	d.flag("prev_kv", r.PrevKv)
	d.flag("ignore_value", r.IgnoreValue)
	d.flag("ignore_lease", r.IgnoreLease)
}

func (d *description) deleteRange(r *etcdserverpb.DeleteRangeRequest) {
	d.bytes("key", r.Key)
	d.bytes("range_end", r.RangeEnd)
	d.flag("prev_kv", r.PrevKv)
}

func (d *description) txn(r *etcdserverpb.TxnRequest) {
	for _, c := range r.Compare {
		if d.full() {
			return
		}
		d.message("compare", func() { d.compare(c) })
	}
	d.message("success", func() { d.ops(r.Success) })
	d.message("failure", func() { d.ops(r.Failure) })
}

func (d *description) compare(c *etcdserverpb.Compare) {
	if c.Result != 0 {
		d.WriteString("result:" + c.Result.String() + " ")
	}
	if c.Target != 0 {
		d.WriteString("target:" + c.Target.String() + " ")
	}
	d.bytes("key", c.Key)
	d.bytes("range_end", c.RangeEnd)
	switch v := c.TargetUnion.(type) {
	case *etcdserverpb.Compare_Version:
		fmt.Fprintf(d, "version:%d ", v.Version)
	case *etcdserverpb.Compare_CreateRevision:
		fmt.Fprintf(d, "create_revision:%d ", v.CreateRevision)
	case *etcdserverpb.Compare_ModRevision:
		fmt.Fprintf(d, "mod_revision:%d ", v.ModRevision)
	case *etcdserverpb.Compare_Lease:
		fmt.Fprintf(d, "lease:%d ", v.Lease)
	case *etcdserverpb.Compare_Value:
		fmt.Fprintf(d, "value_size:%d ", len(v.Value))
	}
}

func (d *description) ops(ops []*etcdserverpb.RequestOp) {
	for _, op := range ops {
		if d.full() {
			return
		}
		switch o := op.GetRequest().(type) {
		case *etcdserverpb.RequestOp_RequestRange:
			d.message("request_range", func() { d.rangeRequest(o.RequestRange) })
		case *etcdserverpb.RequestOp_RequestPut:
			d.message("request_put", func() { d.put(o.RequestPut) })
		case *etcdserverpb.RequestOp_RequestDeleteRange:
			d.message("request_delete_range", func() { d.deleteRange(o.RequestDeleteRange) })
		case *etcdserverpb.RequestOp_RequestTxn:
			d.message("request_txn", func() { d.txn(o.RequestTxn) })
		}
	}
}

// DescribeEntry describes the request in an entry of the log.
func DescribeEntry(data []byte) string {
	r := &etcdserverpb.InternalRaftRequest{}
	if err := r.UnmarshalVTUnsafe(data); err != nil {
		return ""
	}
	d := &description{}
	d.message("header", func() {
		fmt.Fprintf(d, "ID:%d ", r.Header.GetID())
		d.bytes("username", []byte(r.Header.GetUsername()))
		d.int("auth_revision", int64(r.Header.GetAuthRevision()))
	})
	switch {
	case r.Range != nil:
		d.message("range", func() { d.rangeRequest(r.Range) })
	case r.Put != nil:
		d.message("put", func() { d.put(r.Put) })
	case r.DeleteRange != nil:
		d.message("delete_range", func() { d.deleteRange(r.DeleteRange) })
	case r.Txn != nil:
		d.message("txn", func() { d.txn(r.Txn) })
	case r.Compaction != nil:
		d.message("compaction", func() { d.int("revision", r.Compaction.Revision); d.flag("physical", r.Compaction.Physical) })
	case r.LeaseGrant != nil:
		d.message("lease_grant", func() { d.int("TTL", r.LeaseGrant.TTL); d.int("ID", r.LeaseGrant.ID) })
	case r.LeaseRevoke != nil:
		d.message("lease_revoke", func() { d.int("ID", r.LeaseRevoke.ID) })
	default:
		d.message(machine.KindOf(r).String(), func() {})
	}
	return d.text()
}

// DescribeResult describes the response to a write.
func DescribeResult(r *machine.Result) string {
	var op = opPut
	switch {
	case r.Txn != nil:
		op = opTxn
	case r.Deleted > 0:
		op = opDelete
	}
	return fmt.Sprintf("size:%d", newAnswer(op, pbwire.Header{Revision: r.Revision}, r).SizeVT())
}

// SlowReads is a listener for reads that take longer than After, from the request until the
// answer. An After of 0 disables it.
type SlowReads struct {
	After time.Duration
	// Log may be called on any goroutine. It need not call describe.
	Log func(took time.Duration, prefix string, describe func() (request, response string), err error)
}

func (s *Service) noteSlowRange(c *rpc.Call, r *etcdserverpb.RangeRequest, records, size int, err error) {
	if took := s.tookLong(c); took > 0 {
		s.c.SlowReads.Log(took, "read-only range ", func() (request, response string) {
			d := &description{}
			d.rangeRequest(r)
			return d.text(), fmt.Sprintf("range_response_count:%d size:%d", records, size)
		}, err)
	}
}

func (s *Service) noteSlowTxn(c *rpc.Call, r *etcdserverpb.TxnRequest, size int, err error) {
	if took := s.tookLong(c); took > 0 {
		s.c.SlowReads.Log(took, "read-only txn ", func() (request, response string) {
			d := &description{}
			d.txn(r)
			return d.text(), fmt.Sprintf("size:%d", size)
		}, err)
	}
}

// tookLong returns how long a call has taken if that is to be logged, else 0.
func (s *Service) tookLong(c *rpc.Call) time.Duration {
	after := s.c.SlowReads.After
	if after <= 0 {
		return 0
	}
	if took := c.Now() - c.StartTime(); took > after {
		return took
	}
	return 0
}
