package service

import (
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/internal/histogram"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/rpc"
)

// Upper limits of the buckets.
var (
	requestBounds = histogram.Doubling(time.Millisecond, 14)
	rangeBounds   = histogram.Doubling(100*time.Microsecond, 20)
	hashBounds    = histogram.Doubling(10*time.Millisecond, 15)
)

// readLanes is the number of shards for counters that the goroutines of connections update.
const readLanes = 8

// byOutcome has a histogram of failures and one of successes.
type byOutcome [2]*histogram.Histogram

func newByOutcome(lanes int, bounds []time.Duration) byOutcome {
	return byOutcome{histogram.New(lanes, bounds), histogram.New(lanes, bounds)}
}

// of returns the histogram of one outcome.
func (b byOutcome) of(well bool) *histogram.Histogram {
	if well {
		return b[1]
	}
	return b[0]
}

// counts has the counters of answered requests.
type counts struct {
	// The histogram direct has the ranges that were executed on arrival. Their execution time
	// equals the request time, so one observation counts for both ranges and requests; direct has
	// the buckets of both. Any other range counts in requests when it is answered, and in ranges if
	// it was executed.
	direct, ranges, requests byOutcome
	readTxns                 byOutcome
	proposals                [machine.Kinds]byOutcome
	hash, hashKV             *histogram.Histogram

	otherRanges atomic.Uint64 // ranges in read-only transactions and in RangeStream
	txns        atomic.Uint64 // read-only transactions with more than one range

	// Streams that failed while a message was received or sent. There is no counter for sending
	// to watchers, because the hub offers only as much as a stream accepts.
	watchReceive, keepAliveReceive, keepAliveSend atomic.Uint64
}

// noteFailed counts err if it is a failure of the stream, but not if the client has ended the
// call or has disconnected.
func noteFailed(n *atomic.Uint64, err error) {
	switch status.Code(err) {
	case codes.OK, codes.Canceled, codes.DeadlineExceeded:
	default:
		n.Add(1)
	}
}

func newCounts() *counts {
	both := slices.Concat(requestBounds, rangeBounds)
	slices.Sort(both)
	c := &counts{
		direct:   newByOutcome(readLanes, both),
		ranges:   newByOutcome(1, rangeBounds),
		requests: newByOutcome(1, requestBounds),
		readTxns: newByOutcome(1, requestBounds),
		hash:     histogram.New(1, hashBounds),
		hashKV:   histogram.New(1, hashBounds),
	}
	for k := range c.proposals {
		c.proposals[k] = newByOutcome(1, requestBounds)
	}
	return c
}

// ranged counts a range that has just ended with err. began is when its execution began, on the
// clock of the call.
func (c *counts) ranged(call *rpc.Call, began time.Duration, err error) {
	now, came := call.Now(), call.StartTime()
	if came == began {
		c.direct.of(err == nil).Observe(call.Shard(), now-came)
		return
	}
	c.ranges.of(err == nil).Observe(0, now-began)
	c.requests.of(err == nil).Observe(0, now-came)
}

// readTxn counts a read-only transaction with this number of ranges that has just ended with
// err.
func (c *counts) readTxn(call *rpc.Call, ranges int, err error) {
	c.readTxns.of(err == nil).Observe(0, call.Now()-call.StartTime())
	c.otherRanges.Add(uint64(ranges))
	if ranges > 1 {
		c.txns.Add(1)
	}
}

// Counts has the counters since the start.
type Counts struct {
	// Requests has the requests by kind and outcome. A proposal that the state machine rejected
	// counts as successful. Combinations with a count of 0 are left out.
	Requests []RequestCounts
	// RangesWell and RangesFailed have the durations of executed ranges.
	RangesWell, RangesFailed histogram.Counts
	// Ranges counts ranges that did not go through the raft log, including those of read-only
	// transactions and streams. Txns counts read-only transactions with more than one range.
	Ranges, Txns uint64
	// StreamFailures has the streams that failed while a message was received or sent. Streams
	// that clients have ended do not count.
	StreamFailures []StreamFailures
	// Hash and HashKV have the durations of hashing the whole state, and the keys at a
	// revision.
	Hash, HashKV histogram.Counts
}

// RequestCounts has the requests of one kind and outcome.
type RequestCounts struct {
	Kind string
	Well bool
	Took histogram.Counts
}

// StreamFailures counts the failures of one kind of streams (watch or lease-keepalive) in one
// direction (receive or send).
type StreamFailures struct {
	API, Type string
	Count     uint64
}

// Counts returns the current values.
func (s *Service) Counts() Counts {
	c := s.counts
	var n Counts
	add := func(kind string, well bool, took histogram.Counts) {
		if took.Count > 0 {
			n.Requests = append(n.Requests, RequestCounts{kind, well, took})
		}
	}
	for _, well := range [...]bool{true, false} {
		direct := c.direct.of(well).Counts()
		add(machine.Range.String(), well, c.requests.of(well).Counts().Add(direct))
		add("ReadonlyTxn", well, c.readTxns.of(well).Counts())
		for k, p := range c.proposals {
			add(machine.Kind(k).String(), well, p.of(well).Counts())
		}
		ranges := c.ranges.of(well).Counts().Add(direct)
		n.Ranges += ranges.Count
		if well {
			n.RangesWell = ranges
		} else {
			n.RangesFailed = ranges
		}
	}
	n.Ranges += c.otherRanges.Load()
	n.Txns = c.txns.Load()
	for _, f := range [...]StreamFailures{
		{"watch", "receive", c.watchReceive.Load()},
		{"lease-keepalive", "receive", c.keepAliveReceive.Load()},
		{"lease-keepalive", "send", c.keepAliveSend.Load()},
	} {
		if f.Count > 0 {
			n.StreamFailures = append(n.StreamFailures, f)
		}
	}
	n.Hash, n.HashKV = c.hash.Counts(), c.hashKV.Counts()
	return n
}
