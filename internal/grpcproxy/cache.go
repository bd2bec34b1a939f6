package grpcproxy

import (
	"bytes"
	"context"
	"math"
	"strings"
	"sync"
	"time"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/rpc"
)

const (
	// freshness is how long an answer may be used. Writes that do not pass this proxy are unknown to
	// it, so an answer is at most this much older than one from a member.
	freshness = time.Second
	// cacheBytes bounds all answers together, and cachedAnswer a single one.
	cacheBytes, cachedAnswer = 64 << 20, 1 << 20
	// keptWrites is how many recent writes are recorded. A cached answer is not used if a write since its last
	// validation is no longer recorded.
	keptWrites = 1024
	// keptKeyBytes bounds the key and range end of a recorded write. A write with longer ones invalidates all answers.
	keptKeyBytes = 4 << 10
)

// cache has answers to serializable ranges. An answer is used only for the identity that requested it. It expires after
// freshness, or when a write through this proxy that may have changed one of its keys completes or fails.
type cache struct {
	now func() time.Time

	mu      sync.Mutex
	answers map[question]*cached
	bytes   int
	swept   time.Time
	asked   time.Time // when the last serializable range came

	// writes is a ring buffer: write n is at n%keptWrites. It holds the writes with forgotten < n <= number.
	writes            [keptWrites]keyRange
	number, forgotten uint64
	// revision is the highest one in the answers to recent writes, and wrote the time of that answer.
	revision int64
	wrote    time.Time
	revoked  time.Time // when the last call in revoking succeeded
}

// question is a range request of an identity.
type question struct {
	by      identity
	request string
}

// cached is an answer, and the number of the last write that is known not to change it.
type cached struct {
	answer raw
	keys   keyRange
	at     time.Time // when the question was sent
	number uint64
	least  int64 // an answer with a lower revision comes from a member that lacks an earlier write
}

// keyRange is the key and range end of a request. An empty end means one key, and "\x00" no upper bound.
type keyRange struct{ key, end []byte }

// overlaps reports whether two ranges may have a key in common.
func (r keyRange) overlaps(o keyRange) bool { return r.before(o) && o.before(r) }

// before reports whether r begins before the end of o.
func (r keyRange) before(o keyRange) bool {
	switch {
	case len(o.end) == 0:
		return bytes.Compare(r.key, o.key) <= 0
	case len(o.end) == 1 && o.end[0] == 0:
		return true
	}
	return bytes.Compare(r.key, o.end) < 0
}

func newCache() *cache { return &cache{now: time.Now, answers: map[question]*cached{}} }

// ask returns the cached answer to q. On a miss, answer is nil, and the caller passes asked to store with the member's
// answer.
func (c *cache) ask(q question, keys keyRange) (answer raw, asked cached) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	c.asked = now
	if had := c.answers[q]; had != nil {
		if now.Sub(had.at) < freshness && c.unchanged(had) {
			return had.answer, cached{}
		}
		c.drop(q, had)
	}
	asked = cached{keys: keys, at: now, number: c.number}
	if now.Sub(c.wrote) < freshness {
		asked.least = c.revision
	}
	if now.Sub(c.revoked) < freshness {
		asked.least = math.MaxInt64
	}
	return nil, asked
}

// unchanged reports whether no write after had.number overlaps the answer's keys. If so, it advances had.number.
func (c *cache) unchanged(had *cached) bool {
	if had.number < c.forgotten {
		return false
	}
	for n := had.number + 1; n <= c.number; n++ {
		if had.keys.overlaps(c.writes[n%keptWrites]) {
			return false
		}
	}
	had.number = c.number
	return true
}

func (c *cache) drop(q question, had *cached) {
	delete(c.answers, q)
	c.bytes -= had.size(q)
}

// size returns the bytes that the answer to q counts against cacheBytes. Each call may have its own copy of a token.
func (a *cached) size(q question) int {
	return len(a.answer) + len(a.keys.key) + len(a.keys.end) + len(q.request) + len(q.by.token) + len(q.by.authorization)
}

// store caches the answer of a member. asked is the result of ask.
func (c *cache) store(q question, asked cached, answer raw) {
	if len(answer) > cachedAnswer || revisionOf(answer) < asked.least {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	if now.Sub(c.swept) >= freshness {
		c.swept = now
		for q, had := range c.answers {
			if now.Sub(had.at) >= freshness {
				c.drop(q, had)
			}
		}
	}
	asked.answer = answer
	size := asked.size(q)
	if now.Sub(asked.at) >= freshness || c.answers[q] != nil || c.bytes+size > cacheBytes {
		return
	}
	c.answers[q] = &asked
	c.bytes += size
}

// idle reports whether no serializable range has arrived within freshness. If so, callers need not keep a copy of a
// request for cache.changed.
func (c *cache) idle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now().Sub(c.asked) >= freshness
}

// size returns the number of answers.
func (c *cache) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.answers)
}

// changed invalidates the answers that a request may have changed. It is called for failed requests too, because a
// failed write may still be applied. request is nil if it was not kept, which invalidates all answers. revision is
// that of the answer, 0 for none.
func (c *cache) changed(path string, request []byte, revision int64) {
	if path == rangePath {
		return
	}
	c.mu.Lock()
	now := c.now()
	if revision > c.revision || now.Sub(c.wrote) >= freshness { // a restore may lower the revision
		c.revision, c.wrote = revision, now
	}
	if revision > 0 && revoking[path] {
		c.revoked = now
	}
	idle := now.Sub(c.asked) >= freshness
	if idle {
		c.number++
		c.forgotten = c.number
	}
	c.mu.Unlock()
	if idle { // all answers, cached or in flight, are too old to be used
		return
	}
	keys := []keyRange{allKeys}
	if request != nil {
		keys = written(path, request)
	}
	for _, r := range keys {
		if cap(r.key)+cap(r.end) > keptKeyBytes {
			r = allKeys
		}
		c.mu.Lock()
		c.number++
		c.writes[c.number%keptWrites] = r
		if c.number >= keptWrites {
			c.forgotten = max(c.forgotten, c.number-keptWrites)
		}
		c.mu.Unlock()
	}
}

// revoking has the methods that may remove a permission. They do not raise the revision, so an answer does not show
// whether its member has applied them. After such a call, no answer is cached for freshness.
var revoking = map[string]bool{
	"/etcdserverpb.Auth/AuthEnable":           true,
	"/etcdserverpb.Auth/UserDelete":           true,
	"/etcdserverpb.Auth/UserChangePassword":   true,
	"/etcdserverpb.Auth/UserRevokeRole":       true,
	"/etcdserverpb.Auth/RoleDelete":           true,
	"/etcdserverpb.Auth/RoleGrantPermission":  true, // replaces the permission for the same range
	"/etcdserverpb.Auth/RoleRevokePermission": true,
}

// allKeys is a range with every key.
var allKeys = keyRange{nil, []byte{0}}

// written returns the keys that a request may change. If they are not known, as for a lease revocation or a change
// of permissions, it returns allKeys.
func written(path string, request []byte) []keyRange {
	method := path[strings.LastIndexByte(path, '/')+1:]
	switch method {
	case "Put":
		var r etcdserverpb.PutRequest
		if r.UnmarshalVT(request) == nil {
			return []keyRange{{key: r.Key}}
		}
	case "DeleteRange":
		var r etcdserverpb.DeleteRangeRequest
		if r.UnmarshalVT(request) == nil {
			return []keyRange{{r.Key, r.RangeEnd}}
		}
	case "Txn":
		var r etcdserverpb.TxnRequest
		if r.UnmarshalVT(request) == nil {
			return writtenBy(&r, nil)
		}
	case "LeaseGrant", "LeaseTimeToLive", "LeaseLeases", "MemberList", "Status", "Hash", "HashKV", "Alarm", "AuthStatus", "Authenticate", "Check":
		return nil
	}
	return []keyRange{allKeys}
}

func writtenBy(r *etcdserverpb.TxnRequest, all []keyRange) []keyRange {
	for _, ops := range [...][]*etcdserverpb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			switch op := op.Request.(type) {
			case *etcdserverpb.RequestOp_RequestPut:
				all = append(all, keyRange{key: op.RequestPut.Key})
			case *etcdserverpb.RequestOp_RequestDeleteRange:
				all = append(all, keyRange{op.RequestDeleteRange.Key, op.RequestDeleteRange.RangeEnd})
			case *etcdserverpb.RequestOp_RequestTxn:
				all = writtenBy(op.RequestTxn, all)
			}
		}
	}
	return all
}

// rangeKeys serves KV.Range. Linearizable ranges go to a member. Serializable ones may be answered from
// the cache.
func (p *Proxy) rangeKeys(c *rpc.Call) {
	var r etcdserverpb.RangeRequest
	if r.UnmarshalVTUnsafe(c.Payload()) != nil || !r.Serializable {
		p.relay(c)
		return
	}
	q := question{p.originOfCall(c).identity, string(c.Payload())}
	keys := keyRange{r.Key, r.RangeEnd}
	if s := space(p.config.Namespace); s != "" {
		keys.key, keys.end = s.interval(r.Key, r.RangeEnd)
	}
	keys = keyRange{bytes.Clone(keys.key), bytes.Clone(keys.end)}
	answer, asked := p.cache.ask(q, keys)
	if answer != nil && !(p.config.Ordered && revisionOf(answer) < p.seen.Load()) {
		p.counts.hits.Inc()
		c.Reply(answer)
		return
	}
	p.counts.misses.Inc()
	if p.config.Ordered {
		p.askOrdered(c, p.repeatRange)
		return
	}
	keep := func(answer raw) { p.cache.store(q, asked, answer) }
	if !p.send(c, keep) {
		p.ask(c, func(_ context.Context, answer raw) (raw, error) {
			keep(answer)
			return answer, nil
		})
	}
}
