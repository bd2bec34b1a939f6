package grpcproxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/internal/caller"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/rpc"
)

// maxHeld bounds the bytes of the calls that wait for a member, so that clients cannot fill the
// memory while no member answers.
const maxHeld = 256 << 20

// relay passes a call on to a member.
func (p *Proxy) relay(c *rpc.Call) {
	if !p.send(c, nil) {
		p.ask(c, nil)
	}
}

// quick has the methods that do not block for long at a healthy member. A client's cancellation of such a call need not
// be forwarded.
var quick = map[string]bool{
	rangePath:                             true,
	putPath:                               true,
	deletePath:                            true,
	txnPath:                               true,
	"/etcdserverpb.Lease/LeaseGrant":      true,
	"/etcdserverpb.Lease/LeaseRevoke":     true,
	"/etcdserverpb.Lease/LeaseTimeToLive": true,
}

// passing is a call in flight over p.express.
type passing struct {
	p       *Proxy
	call    *rpc.Call
	request []byte // with the namespace applied; nil unless a retry or the cache may need it
	held    int64
	seen    int64 // Proxy.seen before the request was sent
	keep    func(answer raw)
	turn    uint32 // chooses the first member; each refusal advances to the next one
	led     bool   // the call was sent with the hasleader header, and another member gets it after a refusal
	refused int    // number of refusals for lack of a leader
}

// send passes a call on to a member over p.express, without a goroutine of its own. The request is sent when all
// received frames of the client's connection have been handled. keep, if set, is called with the answer. send returns
// false if the caller must use ask instead.
func (p *Proxy) send(c *rpc.Call, keep func(answer raw)) bool {
	limited := p.config.MaxRecvBytes < math.MaxInt32 // only the connections of ask enforce a limit
	if limited || !quick[c.Path()] || p.isLeased(c.Path(), p.originOfCall(c).metadata) {
		return false
	}
	one := &passing{p: p, call: c, keep: keep, held: int64(c.RetainedBytes()), seen: p.seen.Load(), turn: p.express.NextTurn()}
	request, err := p.inward(c.Path(), c.Payload())
	if err != nil {
		return false
	}
	if c.Path() == rangePath || len(p.endpoints()) > 1 || !p.cache.idle() {
		one.request = bytes.Clone(request)
	}
	c.Keep()
	return one.send(request)
}

// send queues the request on p.express and reports whether it was accepted. With several endpoints the request
// requires a leader, because a partitioned member would hold it until it times out. After a refusal, Answered sends
// it to the next member. For serializable ranges, and after too many refusals, only the client can require a leader.
func (one *passing) send(request []byte) bool {
	p, from := one.p, one.p.originOfCall(one.call)
	block := from.block
	if one.led = one.request != nil && (one.keep == nil || from.identity.needsLeader) && p.seeksLeader(one.refused); one.led {
		block = from.led
	}
	// An overloaded member skips reads that have timed out. Writes get no deadline, because the cache needs their answers.
	if deadline, ok := one.call.Deadline(); ok && onlyReads(one.call.Path(), request) {
		block = caller.AppendTimeout(slices.Clip(block), time.Until(deadline))
	}
	if p.held.Add(one.held) <= maxHeld && p.express.Send(one.turn+uint32(one.refused), block, request, one) {
		return true
	}
	p.held.Add(-one.held)
	return false
}

// onlyReads reports whether a request is a range, or a transaction of ranges.
func onlyReads(path string, request []byte) bool {
	return path == rangePath || path == txnPath && pbwire.OnlyRanges(request)
}

// Answered implements caller.Answerer.
func (one *passing) Answered(b *rpc.Batch, answer []byte, failure *status.Status) {
	p := one.p
	p.held.Add(-one.held)
	if one.led && failure != nil && isNoLeader(failure.Err()) {
		one.refused++
		one.again()
		return
	}
	revision := revisionOf(answer)
	p.cache.changed(one.call.Path(), one.request, revision)
	if failure != nil {
		b.FailStatus(one.call, failure)
		return
	}
	p.detectRestore(one.call.Path(), answer, revision, one.seen)
	p.sawRevision(revision)
	if len(answer) <= largeAnswer || p.queued.Load() >= maxQueued {
		one.reply(b, answer)
		return
	}
	p.queued.Add(int64(len(answer)))
	p.tasks.Go(func() {
		defer p.queued.Add(-int64(len(answer)))
		var own rpc.Batch
		defer own.Flush()
		p.recoding.Lock()
		defer p.recoding.Unlock()
		one.reply(&own, answer)
	})
}

const (
	// largeAnswer is the size above which an answer is encoded for the client on another goroutine, so that the connection
	// to the member can deliver other answers meanwhile.
	largeAnswer = 1 << 20
	// maxQueued limits the bytes of such answers. Above it, the connection encodes them itself, and so receives no more.
	maxQueued = 512 << 20
)

// reply passes a member's answer to the client.
func (one *passing) reply(b *rpc.Batch, answer raw) {
	out, err := one.p.outward(one.call.Path(), answer)
	if err != nil {
		b.FailStatus(one.call, status.Convert(err))
		return
	}
	if one.keep != nil {
		one.keep(out)
	}
	b.Reply(one.call, out)
}

// ReserveReply implements caller.Answerer. If the client has too many unread answers, a range is canceled, and retried
// when there is room. A range that has ended is only canceled: no limit would count its answer. Other calls cannot be
// retried, and their answers are seldom large.
func (one *passing) ReserveReply(size int) bool {
	if one.call.Path() != rangePath || !one.call.Finished() && one.call.ReserveReply(size, func() { one.p.tasks.Go(one.again) }) {
		return true
	}
	one.p.held.Add(-one.held)
	return false
}

// again repeats a range when there is room for its answer, or a call that a member has refused. If p.express
// cannot accept the call, it takes the connection of ask.
func (one *passing) again() {
	p, c := one.p, one.call
	if one.send(one.request) {
		p.express.Flush()
		return
	}
	p.answerLater(c, one.held, func() (raw, error) {
		answer, err := p.forward(c.Context(), p.originOfCall(c).metadata, c.Path(), one.request)
		if err == nil && one.keep != nil {
			one.keep(answer)
		}
		return answer, err
	})
}

// ask passes a call on to a member, and the answer to the client. If the function finish is set, it is called with
// the answer, and the client gets what it returns.
func (p *Proxy) ask(c *rpc.Call, finish func(ctx context.Context, answer raw) (raw, error)) {
	held := int64(c.RetainedBytes()) + decodedBytes(c)
	c.KeepPayload()
	from := p.originOfCall(c)
	p.answerLater(c, held, func() (answer raw, err error) {
		err = p.untilClose(c.Context(), c.Path(), func(ctx context.Context) error {
			answer, err = p.invoke(ctx, from.metadata, c.Path(), c.Payload())
			return err
		})
		if err == nil && finish != nil {
			return finish(c.Context(), answer)
		}
		return answer, err
	})
}

// unbounded has the relayed methods that may wait for ever at a healthy member.
var unbounded = map[string]bool{
	"/v3lockpb.Lock/Lock":             true,
	"/v3electionpb.Election/Campaign": true,
	"/v3electionpb.Election/Observe":  true,
	"/grpc.health.v1.Health/Watch":    true,
}

// untilClose returns the result of call. If the method is in unbounded, Close cancels the call, and the error is
// that of a member that stops.
func (p *Proxy) untilClose(ctx context.Context, path string, call func(context.Context) error) error {
	if !unbounded[path] {
		return call(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(p.serving, cancel)
	err := call(ctx)
	if !stop() && err != nil {
		return status.Error(errs.Status(errs.Stopped))
	}
	return err
}

// answerLater answers a kept call with the result of get, which runs on a new goroutine. Until then, the call counts
// with held bytes against maxHeld.
func (p *Proxy) answerLater(c *rpc.Call, held int64, get func() (raw, error)) {
	if p.held.Add(held) > maxHeld {
		p.held.Add(-held)
		c.Fail(errs.Status(errs.TooManyRequests))
		c.Flush()
		return
	}
	p.tasks.Go(func() {
		defer p.held.Add(-held)
		answer, err := get()
		if err != nil {
			c.FailStatus(status.Convert(err))
		} else {
			c.Reply(answer)
		}
		c.Flush()
	})
}

// invoke makes a unary call with the message of a client.
func (p *Proxy) invoke(ctx context.Context, md metadata.MD, path string, request []byte) (raw, error) {
	request, err := p.inward(path, request)
	if err != nil {
		return nil, err
	}
	return p.forward(ctx, md, path, request)
}

// forward is like invoke, for a request that already has the namespace.
func (p *Proxy) forward(ctx context.Context, md metadata.MD, path string, request []byte) (answer raw, err error) {
	await(ctx, p.conn)
	ctx = metadata.NewOutgoingContext(ctx, md)
	seen := p.seen.Load()
	switch {
	case p.isLeased(path, md):
		answer, err = p.execute(ctx, path, request)
	case path == authenticatePath:
		answer, err = p.invokeLed(ctx, p.invokeWithFailover, path, request)
	default:
		answer, err = p.invokeLed(ctx, p.invokeOnce, path, request)
	}
	p.cache.changed(path, request, revisionOf(answer))
	if err != nil {
		return nil, err
	}
	p.detectRestore(path, answer, revisionOf(answer), seen)
	p.sawRevision(revisionOf(answer))
	return p.outward(path, answer)
}

// bidi describes a stream of any kind: raw messages go both ways.
var bidi = &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}

// relayStream passes the messages of a stream on, both ways. It reads from each side only as fast as the other side
// accepts messages. A refused request ends the stream. If the method takes several requests, the earlier ones are answered first.
func (p *Proxy) relayStream(ctx context.Context, s *rpc.Stream, severalRequests bool) error {
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(ctx, originOf(s.Conn(), s.EachMetadata).metadata))
	await(ctx, p.conn)
	up, err := p.conn.NewStream(ctx, bidi, s.Path())
	if err != nil {
		cancel()
		return err
	}
	var sending sync.WaitGroup
	var refused error
	var canceled bool
	sending.Go(func() {
		var begun bool
		begun, refused = p.passRequests(s, up)
		if canceled = refused != nil && !(begun && severalRequests); canceled {
			cancel()
		} else {
			_ = up.CloseSend() // passAnswers receives the stream's error
		}
	})
	err = p.passAnswers(s, up)
	cancel()
	s.StopRecv()
	sending.Wait()
	if canceled || refused != nil && err == nil {
		return refused
	}
	return err
}

// passRequests passes messages to the member until the client half-closes the stream. begun reports whether it has
// passed any.
func (p *Proxy) passRequests(s *rpc.Stream, up grpc.ClientStream) (begun bool, _ error) {
	for ; ; begun = true {
		request, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return begun, nil
		}
		if err == nil && p.config.Ordered && s.Path() == rangeStreamPath {
			request, err = linearizableRange(request) // only the last part has the revision, too late for a retry
		}
		if err == nil {
			request, err = p.inward(s.Path(), request)
		}
		if err != nil {
			return begun, err
		}
		if err := up.SendMsg(raw(request)); err != nil {
			return begun, nil // passAnswers receives the stream's error
		}
	}
}

// passAnswers passes messages to the client, until the member ends the stream.
func (p *Proxy) passAnswers(s *rpc.Stream, up grpc.ClientStream) error {
	for {
		var answer raw
		err := up.RecvMsg(&answer)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			p.sawRevision(revisionOfStreamed(s.Path(), answer))
			answer, err = p.outward(s.Path(), answer)
		}
		if err != nil {
			return err
		}
		if err := s.Send(answer); err != nil {
			return err
		}
	}
}
