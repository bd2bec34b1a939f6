package oracle

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

// difference is a row in the table of allowed differences.
type difference struct {
	name  string
	since string // the version of etcd that answers like this program
	where string // its place in versions.md, the list of differences between 3.4.23 and 3.7.1
	// occurs reports whether a long run must encounter the difference, given the capabilities of the tested member.
	occurs func(capabilities) bool
	// settle removes the difference from both answers, which it may change, and reports whether
	// it was there. It does not change other differences.
	settle func(c *circumstances, ours, theirs *Answer) bool
	// due reports whether the tested member's answer must differ from that of 3.4. The function
	// may be nil.
	due func(c *circumstances, theirs Answer) bool
}

// circumstances is the context of an operation, for the settle and due functions of the rows.
type circumstances struct {
	request proto.Message
	state   *state // before the operation
	// all returns every key of a range with its value. It ignores the order, the limit and
	// keys_only. Only use it for requests that change nothing.
	all func(*pb.RangeRequest) (map[string]*mvccpb.KeyValue, error)
	err error // the error of a failed call of all
}

const (
	textInvalidSort = "etcdserver: invalid sort option"
	textCompacted   = "etcdserver: mvcc: required revision has been compacted"
	textFutureRev   = "etcdserver: mvcc: required revision is a future revision"
	textNoLease     = "etcdserver: requested lease not found"
	textNoKey       = "etcdserver: key not found"
)

// always stands for the version in a row that applies to all versions.
const always = "unspecified in every version"

// allowed returns the table of differences.
func allowed() []difference {
	return []difference{
		{
			name: "sort_order outside the enum", since: "after 3.4", where: "section 2, Range with sort_order 3",
			occurs: func(capabilities) bool { return true },
			settle: settleSortOrder,
			due:    func(c *circumstances, theirs Answer) bool { return !theirs.failed() && strangeOrder(c.request) },
		},
		{
			name: "which failure a transaction names", since: "3.7 at the latest", where: "not there yet: 3.4 looks at all puts before it looks at any range; we take them in order",
			occurs: func(capabilities) bool { return true },
			settle: settleFirstFailure,
		},
		{
			name: "keys_only without lease", since: "3.7 at the latest", where: "section 2, keys_only Range of a key with a lease",
			occurs: func(c capabilities) bool { return c.lease },
			settle: settleKeysOnly,
		},
		{
			name: "order of keys that sort the same", since: always, where: "not a change: the sort is unstable from 13 keys on",
			occurs: func(capabilities) bool { return true },
			settle: settleTies,
		},
		{
			name: "HashKV has hash_revision", since: "3.6", where: "section 3, HashKV, any",
			occurs: func(c capabilities) bool { return c.hashKV },
			settle: settleHashRevision,
			due: func(c *circumstances, theirs Answer) bool {
				_, hash := c.request.(*pb.HashKVRequest)
				return hash && !theirs.failed()
			},
		},
		{
			name: "HashKV at a compaction", since: "after 3.4", where: "section 3, HashKV at the compaction revision",
			occurs: func(c capabilities) bool { return c.hashKV && c.compact },
			settle: settleHashAtCompaction,
		},
	}
}

// unspecified returns the differences that are allowed beside etcd 3.7.
func unspecified() []difference {
	return slices.DeleteFunc(allowed(), func(d difference) bool { return d.since != always })
}

// settleTies handles ranges that are sorted by a target other than the key: it orders tied records by
// key. If a limit cuts through a tie, either side may return any of the tied records, as long as they
// belong to the range.
func settleTies(c *circumstances, ours, theirs *Answer) bool {
	if ours.failed() || theirs.failed() {
		return false
	}
	found := false
	for _, a := range []*Answer{ours, theirs} {
		eachRanged(c.request, a.Message, func(r *pb.RangeRequest, res *pb.RangeResponse) {
			if r.SortTarget != pb.RangeRequest_KEY && len(res.Kvs) > 0 {
				found = true
				c.settleTie(r, res)
			}
		})
	}
	return found
}

func (c *circumstances) settleTie(r *pb.RangeRequest, res *pb.RangeResponse) {
	full := func(kv *mvccpb.KeyValue) *mvccpb.KeyValue { return kv }
	if res.More || r.KeysOnly && r.SortTarget == pb.RangeRequest_VALUE {
		all, err := c.all(r)
		if err != nil {
			c.err = err
			return
		}
		for _, kv := range res.Kvs {
			if !isOneOf(all, kv, r) {
				return // not changed; the comparison then reports it
			}
		}
		full = func(kv *mvccpb.KeyValue) *mvccpb.KeyValue { return all[string(kv.Key)] }
	}
	for from := 0; from < len(res.Kvs); {
		rank := ranked(r, full(res.Kvs[from]))
		to := from + 1
		for to < len(res.Kvs) && proto.Equal(rank, ranked(r, full(res.Kvs[to]))) {
			to++
		}
		tie := res.Kvs[from:to]
		if res.More && to == len(res.Kvs) {
			for i := range tie {
				tie[i] = rank
			}
		}
		slices.SortFunc(tie, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
		from = to
	}
}

// ranked returns the part of a record that determines its place in the order.
func ranked(r *pb.RangeRequest, kv *mvccpb.KeyValue) *mvccpb.KeyValue {
	switch r.SortTarget {
	case pb.RangeRequest_VERSION:
		return &mvccpb.KeyValue{Version: kv.Version}
	case pb.RangeRequest_CREATE:
		return &mvccpb.KeyValue{CreateRevision: kv.CreateRevision}
	case pb.RangeRequest_MOD:
		return &mvccpb.KeyValue{ModRevision: kv.ModRevision}
	}
	return &mvccpb.KeyValue{Value: kv.Value}
}

// isOneOf reports whether kv, from an answer to r, matches its record in all.
func isOneOf(all map[string]*mvccpb.KeyValue, kv *mvccpb.KeyValue, r *pb.RangeRequest) bool {
	full, ok := all[string(kv.Key)]
	if !ok {
		return false
	}
	if r.KeysOnly {
		full = proto.CloneOf(full)
		full.Value = nil
		if r.SortTarget != pb.RangeRequest_VALUE {
			full.Lease = 0 // see settleKeysOnly
		}
	}
	return proto.Equal(full, kv)
}

// settleSortOrder allows the tested member to refuse an invalid sort order.
func settleSortOrder(c *circumstances, ours, theirs *Answer) bool {
	if ours.Code != codes.InvalidArgument || ours.Text != textInvalidSort || ours.Details != 0 {
		return false
	}
	if !strangeOrder(c.request) {
		return false
	}
	*theirs = *ours
	return true
}

func strangeOrder(request proto.Message) bool {
	strange := false
	eachRange(request, func(r *pb.RangeRequest) { strange = strange || r.SortOrder < 0 || r.SortOrder > 2 })
	return strange
}

// settleFirstFailure allows the tested member to return the error of a range if the transaction
// also has a failing put: 3.4 returns the error of that put.
func settleFirstFailure(c *circumstances, ours, theirs *Answer) bool {
	if _, ok := c.request.(*pb.TxnRequest); !ok {
		return false
	}
	rangeFails := ours.Code == codes.OutOfRange && (ours.Text == textCompacted || ours.Text == textFutureRev)
	putFails := theirs.Code == codes.NotFound && theirs.Text == textNoLease || theirs.Code == codes.InvalidArgument && theirs.Text == textNoKey
	if rangeFails && putFails {
		*theirs = *ours
	}
	return rangeFails && putFails
}

// settleKeysOnly clears the leases in 3.4's answers to keys_only ranges that are not sorted by
// value.
func settleKeysOnly(c *circumstances, ours, theirs *Answer) bool {
	if ours.failed() || theirs.failed() {
		return false
	}
	found := false
	eachRanged(c.request, theirs.Message, func(r *pb.RangeRequest, res *pb.RangeResponse) {
		if !r.KeysOnly || r.SortTarget == pb.RangeRequest_VALUE {
			return
		}
		for _, kv := range res.Kvs {
			found = found || kv.Lease != 0
			kv.Lease = 0
		}
	})
	return found
}

// settleHashRevision checks and removes the field that 3.4 does not have.
func settleHashRevision(c *circumstances, ours, _ *Answer) bool {
	r, ok := c.request.(*pb.HashKVRequest)
	if !ok || ours.failed() {
		return false
	}
	res := ours.Message.(*pb.HashKVResponse)
	want := r.Revision
	if want == 0 {
		want = c.state.revision
	}
	if res.HashRevision != want {
		return false
	}
	res.HashRevision = 0
	return true
}

// settleHashAtCompaction allows the tested member to answer for one of the last compacted
// revisions, with the hash that 3.4 had just before the compaction. If the compaction has left no key, 3.7 has
// another hash, which 3.4 cannot compute.
func settleHashAtCompaction(c *circumstances, ours, theirs *Answer) bool {
	r, ok := c.request.(*pb.HashKVRequest)
	if !ok || ours.failed() || theirs.Code != codes.OutOfRange || theirs.Text != textCompacted {
		return false
	}
	was := c.state.atCompaction[r.Revision]
	if was == nil || ours.Message.(*pb.HashKVResponse).CompactRevision == r.Revision {
		return false
	}
	before := proto.CloneOf(was)
	before.Header = proto.CloneOf(ours.Message.(*pb.HashKVResponse).Header)
	before.Header.Revision = c.state.revision
	if slices.Contains(c.state.emptied, r.Revision) {
		before.Hash = ours.Message.(*pb.HashKVResponse).Hash
	}
	*theirs = Answer{Message: before}
	return true
}

// settle removes every allowed difference from copies of two answers. It returns the names of the rows
// that it used, and whether the answers then agree. Answers that are equal from the start do not agree if
// a row requires them to differ; see difference.due.
func (c *circumstances) settle(rows []difference, ours, theirs Answer) (took []string, equal bool) {
	if ours.equal(theirs) {
		due := slices.ContainsFunc(rows, func(d difference) bool { return d.due != nil && d.due(c, theirs) })
		return nil, !due
	}
	ours, theirs = ours.clone(), theirs.clone()
	for _, row := range rows {
		if row.settle(c, &ours, &theirs) {
			took = append(took, row.name)
			if ours.equal(theirs) {
				return took, true
			}
		}
	}
	return nil, false
}
