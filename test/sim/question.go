package sim

import (
	"fmt"
	"slices"
	"strings"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
)

// kind is a kind of request.
type kind int

const (
	put kind = iota
	remove
	compareAndSet
	compaction
	grant
	revoke
	administer // changes users and roles
	get        // reads the newest revision
	old        // reads a given revision after a barrier
	stale      // a serializable read of this member's state
	renew      // renews a lease in the leader's memory
)

// reads reports whether requests of this kind bypass the log. This includes renewals.
func (k kind) reads() bool { return k >= get }

// question is a request of a client, in a form that fits in a line of the trace.
type question struct {
	kind     kind
	key, end string
	value    string
	revision int64 // of a compaction, or for a read
	lease    int64 // of a put, a grant or a revoke
	ttl      int64 // of a grant, in seconds
	prev     bool  // the previous record is requested
	// A compareAndSet compares the key's version, or its mod revision if byRevision is set,
	// with expected. If they are equal, it puts value, otherwise it reads the key.
	byRevision bool
	expected   int64
	also       string // a second key that is deleted together with the put; "" for none
	// request is a change of users and roles, which value describes.
	request *etcdserverpb.InternalRaftRequest
}

// clientKeys is the number of keys of the clients. There are few, so that requests concern the
// same keys.
const clientKeys = 5

// clientLeases is the number of leases of all clients.
const clientLeases = 3

// grantedTTL is the TTL of these leases, in seconds.
const grantedTTL = 15

// draw returns a random request.
func (c *Cluster) draw() question {
	key := func() string { return fmt.Sprintf("k%d", c.rng.IntN(clientKeys)) }
	q := question{key: key(), prev: c.rng.IntN(4) == 0}
	if c.rng.IntN(4) == 0 {
		q.end = "k3" // sometimes inverted, which means an empty range
	}
	c.values++
	value := fmt.Sprintf("v%d", c.values)
	if padding := c.sizes.padding(c.rng); padding != nil {
		value = fmt.Sprintf("%-12s%s", value, padding) // the trace prints twelve bytes
	}
	switch n := c.rng.IntN(100); {
	case n < 35:
		q.kind, q.end, q.value = put, "", value
		if c.rng.IntN(10) == 0 {
			q.value += strings.Repeat("x", c.rng.IntN(2000))
		}
		if c.rng.IntN(3) == 0 {
			q.lease = 1 + c.rng.Int64N(clientLeases)
		}
	case n < 43:
		q.kind = remove
	case n < 60:
		q.kind, q.end, q.value, q.prev = compareAndSet, "", value, false
		if q.byRevision = c.rng.IntN(2) == 0; q.byRevision {
			q.expected = max(0, c.acknowledged-c.rng.Int64N(6))
		} else {
			q.expected = c.rng.Int64N(4)
		}
		if c.rng.IntN(3) == 0 {
			if q.also = key(); q.also == q.key {
				q.also = ""
			}
		}
	case n < 62:
		q.kind, q.end, q.key = compaction, "", ""
		q.revision = max(1, c.acknowledged+2-c.rng.Int64N(40))
	case n < 66:
		q.kind, q.end, q.key, q.lease = grant, "", "", 1+c.rng.Int64N(clientLeases)
		q.ttl = grantedTTL
	case n < 70:
		q.kind, q.end, q.key, q.lease = revoke, "", "", 1+c.rng.Int64N(clientLeases)
	case n < 75:
		q.kind, q.end, q.key, q.lease = renew, "", "", 1+c.rng.Int64N(clientLeases)
	case n < 88:
		q.kind = get
	case n < 92:
		q.kind, q.revision = old, max(1, c.acknowledged+1-c.rng.Int64N(20))
	default:
		q.kind = stale
	}
	return q
}

func (q question) String() string {
	span := q.key
	if q.end != "" {
		span = fmt.Sprintf("[%s, %s)", q.key, q.end)
	}
	switch q.kind {
	case put:
		if q.lease != 0 {
			return fmt.Sprintf("put %s %.12s with lease %d", q.key, q.value, q.lease)
		}
		return fmt.Sprintf("put %s %.12s", q.key, q.value)
	case remove:
		return "delete " + span
	case compareAndSet:
		what := "version"
		if q.byRevision {
			what = "mod_revision"
		}
		s := fmt.Sprintf("if the %s of %s is %d put %.12s", what, q.key, q.expected, q.value)
		if q.also != "" {
			s += " and delete " + q.also
		}
		return s
	case compaction:
		return fmt.Sprintf("compact %d", q.revision)
	case grant:
		return fmt.Sprintf("grant lease %d", q.lease)
	case revoke:
		return fmt.Sprintf("revoke lease %d", q.lease)
	case administer:
		return q.value
	case renew:
		return fmt.Sprintf("renew lease %d", q.lease)
	case get:
		return "get " + span
	case old:
		return fmt.Sprintf("get %s at revision %d", span, q.revision)
	}
	return "get " + span + ", serializable"
}

// covers reports whether a key belongs to the request. An inverted range has no keys.
func (q question) covers(key string) bool {
	if q.end == "" {
		return key == q.key
	}
	return key >= q.key && key < q.end
}

func bytesOrNil(s string) []byte {
	if s == "" {
		return nil
	}
	return []byte(s)
}

func (q question) rangeRequest() *etcdserverpb.RangeRequest {
	return &etcdserverpb.RangeRequest{Key: []byte(q.key), RangeEnd: bytesOrNil(q.end), Revision: q.revision}
}

// inLog converts a write to the request that is stored in the log, with the given ID and user.
func (q question) inLog(id uint64, by auth.Subject) *etcdserverpb.InternalRaftRequest {
	r := &etcdserverpb.InternalRaftRequest{}
	if q.kind == administer {
		r = q.request
	}
	r.Header = &etcdserverpb.RequestHeader{ID: id, Username: by.User, AuthRevision: by.Revision}
	switch q.kind {
	case put:
		r.Put = &etcdserverpb.PutRequest{Key: []byte(q.key), Value: []byte(q.value), PrevKv: q.prev, Lease: q.lease}
	case remove:
		r.DeleteRange = &etcdserverpb.DeleteRangeRequest{Key: []byte(q.key), RangeEnd: bytesOrNil(q.end), PrevKv: q.prev}
	case compareAndSet:
		r.Txn = q.txn()
	case compaction:
		r.Compaction = &etcdserverpb.CompactionRequest{Revision: q.revision}
	case grant:
		r.LeaseGrant = &etcdserverpb.LeaseGrantRequest{ID: q.lease, TTL: q.ttl}
	case revoke:
		r.LeaseRevoke = &etcdserverpb.LeaseRevokeRequest{ID: q.lease}
	}
	return r
}

// encode returns the data of an entry.
func encode(r *etcdserverpb.InternalRaftRequest) []byte {
	data, err := r.MarshalVT()
	if err != nil {
		panic(err) // encoding plain fields cannot fail
	}
	return data
}

func (q question) txn() *etcdserverpb.TxnRequest {
	c := &etcdserverpb.Compare{Key: []byte(q.key), Result: etcdserverpb.Compare_EQUAL}
	if q.byRevision {
		c.Target, c.TargetUnion = etcdserverpb.Compare_MOD, &etcdserverpb.Compare_ModRevision{ModRevision: q.expected}
	} else {
		c.Target, c.TargetUnion = etcdserverpb.Compare_VERSION, &etcdserverpb.Compare_Version{Version: q.expected}
	}
	t := &etcdserverpb.TxnRequest{Compare: []*etcdserverpb.Compare{c}}
	t.Success = []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestPut{
		RequestPut: &etcdserverpb.PutRequest{Key: []byte(q.key), Value: []byte(q.value)}}}}
	if q.also != "" {
		t.Success = append(t.Success, &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &etcdserverpb.DeleteRangeRequest{Key: []byte(q.also)}}})
	}
	t.Failure = []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestRange{
		RequestRange: &etcdserverpb.RangeRequest{Key: []byte(q.key)}}}}
	return t
}

// answer is the answer for a client.
type answer struct {
	revision  int64
	err       string // the name of an error in package errs
	kvs       []kv   // records that were read, or the previous ones if requested
	count     int64  // the number of keys read or deleted
	succeeded bool   // the comparison was true
}

// kv is a record as a client sees it.
type kv struct {
	key, value           string
	create, mod, version int64
	lease                int64
}

func (a answer) String() string {
	if a.err != "" {
		return a.err
	}
	s := fmt.Sprintf("revision %d", a.revision)
	if a.succeeded {
		s += ", succeeded"
	}
	if a.count > 0 {
		s += fmt.Sprintf(", %d keys", a.count)
	}
	for _, k := range a.kvs {
		s += fmt.Sprintf(" %s=%.12s(%d)", k.key, k.value, k.mod)
	}
	return s
}

func (a answer) equal(b answer) bool {
	return a.revision == b.revision && a.err == b.err && a.count == b.count && a.succeeded == b.succeeded && slices.Equal(a.kvs, b.kvs)
}

func (a *answer) setRange(r mvcc.Result) {
	a.count = r.Count
	for _, b := range r.KVs {
		a.kvs = append(a.kvs, decode(b))
	}
}

func decode(b []byte) kv {
	m := &mvccpb.KeyValue{}
	if err := m.UnmarshalVT(b); err != nil {
		panic(err) // the store has returned an invalid record
	}
	return kvOf(m)
}

func kvOf(m *mvccpb.KeyValue) kv {
	return kv{string(m.Key), string(m.Value), m.CreateRevision, m.ModRevision, m.Version, m.Lease}
}

// answerOf returns the answer for the result of a write.
func answerOf(r *machine.Result, q question) answer {
	a := answer{revision: r.Revision}
	switch q.kind {
	case put:
		if q.prev && r.PrevKV != nil {
			a.kvs = append(a.kvs, decode(r.PrevKV))
		}
	case remove:
		a.count = r.Deleted
		for _, b := range r.PrevKVs {
			a.kvs = append(a.kvs, decode(b))
		}
	case compareAndSet:
		a.succeeded = r.Txn.Succeeded
		if !a.succeeded {
			a.setRange(r.Txn.Ops[0].Range)
		} else if q.also != "" {
			a.count = r.Txn.Ops[1].Deleted
		}
	}
	return a
}
