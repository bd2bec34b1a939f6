package service

import (
	"context"
	"errors"
	"math"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/pbwire"
	"etcd.alt/internal/rpc"
)

// Fields of a ResponseOp, which also identify the kinds of answers.
const (
	opRange protowire.Number = 1 + iota
	opPut
	opDelete
	opTxn
)

// answer is the response to a DeleteRange or a Txn, or to a Put with a large old record. It is
// encoded in one pass, into the buffer of the connection or in pieces. Records that were not
// read when the entry was applied are in listings.
type answer struct {
	op     protowire.Number
	header pbwire.Header
	result *machine.Result
	size   int
	sizes  []int // size of each operation's response, in the order of writing
	few    [8]int
}

func newAnswer(op protowire.Number, h pbwire.Header, r *machine.Result) *answer {
	return &answer{op: op, header: h, result: r}
}

// SizeVT implements rpc.Message. All listings must have been measured.
func (a *answer) SizeVT() int {
	if a.size == 0 {
		a.sizes = a.few[:0]
		a.size = a.sizeOf(a.op, a.header, a.result)
	}
	return a.size
}

// MarshalToSizedBufferVT implements rpc.Message. All listings must have been loaded.
func (a *answer) MarshalToSizedBufferVT(b []byte) (int, error) {
	n := a.SizeVT()
	p := pieces{buf: b[len(b)-n : len(b)-n]}
	err := a.writeTo(&p)
	return len(p.buf), err
}

// writeTo writes the message to p.
func (a *answer) writeTo(p *pieces) error {
	w := answerWriter{p, a.sizes}
	return w.write(a.op, a.header, a.result)
}

// load reads the records of all listings. The size stays the same.
func (a *answer) load() error { return a.result.Load() }

func (a *answer) sizeOf(op protowire.Number, h pbwire.Header, r *machine.Result) int {
	n := sizeField(h.Size())
	switch op {
	case opRange:
		if l := r.Range.Later; l != nil {
			return n + l.Size + sizeCounts(l.Count, l.More)
		}
		return n + sizeRecords(r.Range.KVs) + sizeCounts(r.Range.Count, r.Range.More)
	case opPut:
		if r.PrevKV != nil {
			n += sizeField(len(r.PrevKV))
		}
	case opDelete:
		n += pbwire.SizeUint(2, uint64(r.Deleted)) + sizeRecords(r.PrevKVs)
	case opTxn:
		if r.Txn.Succeeded {
			n += 2
		}
		for i := range r.Txn.Ops {
			o := &r.Txn.Ops[i]
			place := len(a.sizes)
			a.sizes = append(a.sizes, 0)
			size := a.sizeOf(opOf(o), headerOf(o), &o.Result)
			a.sizes[place] = size
			n += sizeField(sizeField(size))
		}
	}
	if r.Later != nil {
		n += r.Later.Size
	}
	return n
}

func sizeCounts(count int64, more bool) int {
	n := pbwire.SizeUint(4, uint64(count))
	if more {
		n += 2
	}
	return n
}

// opOf returns the field of a ResponseOp that answers an operation.
func opOf(o *machine.OpResult) protowire.Number {
	switch o.Kind {
	case machine.Range:
		return opRange
	case machine.Put:
		return opPut
	case machine.DeleteRange:
		return opDelete
	}
	return opTxn
}

// headerOf returns the header of an operation's response. It has only the revision; that of a
// nested transaction is empty.
func headerOf(o *machine.OpResult) pbwire.Header {
	if o.Txn != nil {
		return pbwire.Header{}
	}
	return pbwire.Header{Revision: o.Revision}
}

// answerWriter writes an answer. sizes has the elements of answer.sizes that were not used yet.
type answerWriter struct {
	*pieces
	sizes []int
}

func (w *answerWriter) write(op protowire.Number, h pbwire.Header, r *machine.Result) error {
	w.buf = h.AppendTo(w.buf)
	switch op {
	case opRange:
		counts := &mvcc.Result{Count: r.Range.Count, More: r.Range.More}
		if l := r.Range.Later; l != nil {
			counts.Count, counts.More = l.Count, l.More
		}
		if err := w.records(2, r.Range.KVs, r.Range.Later); err != nil {
			return err
		}
		w.buf = appendRange(w.buf, counts)
	case opPut:
		w.buf = appendPut(w.buf, r.PrevKV)
		return w.records(2, nil, r.Later)
	case opDelete:
		w.buf = pbwire.AppendUint(w.buf, 2, uint64(r.Deleted))
		return w.records(3, r.PrevKVs, r.Later)
	case opTxn:
		if r.Txn.Succeeded {
			w.buf = pbwire.AppendUint(w.buf, 2, 1)
		}
		for i := range r.Txn.Ops {
			o := &r.Txn.Ops[i]
			op, size := opOf(o), w.sizes[0]
			w.sizes = w.sizes[1:]
			w.buf = protowire.AppendTag(w.buf, 3, protowire.BytesType)
			w.buf = protowire.AppendVarint(w.buf, uint64(sizeField(size)))
			w.buf = protowire.AppendTag(w.buf, op, protowire.BytesType)
			w.buf = protowire.AppendVarint(w.buf, uint64(size))
			if err := w.write(op, headerOf(o), &o.Result); err != nil {
				return err
			}
		}
	}
	return nil
}

// records writes a repeated field of records. It reads the records of a listing one by one.
func (p *pieces) records(field protowire.Number, records [][]byte, later *mvcc.Listing) error {
	if len(records) == 0 && later == nil {
		return nil
	}
	add := func(record []byte) error {
		p.buf = protowire.AppendTag(p.buf, field, protowire.BytesType)
		p.buf = protowire.AppendBytes(p.buf, record)
		return p.flushAbove(pieceBytes)
	}
	for _, record := range records {
		if err := add(record); err != nil {
			return err
		}
	}
	switch {
	case later == nil:
		return nil
	case p.out == nil:
		return later.Each(add)
	}
	if err := p.flushAbove(0); err != nil {
		return err
	}
	return later.WriteFields(field, p)
}

// longestAnswer is the time limit for answering a write, because an unfinished answer delays the
// deletion of compacted records.
const longestAnswer = time.Hour

// reply answers a write that was just applied, on the goroutine that applies entries. An answer
// without listings goes to replyWhole. Otherwise a worker reads the records of the listings and
// sends the answer.
func (s *Service) reply(c *rpc.Call, a *answer) {
	listings := a.result.Listings()
	if len(listings) == 0 {
		s.replyWhole(c, a)
		return
	}
	if c.Finished() {
		return
	}
	release := holdFor(c, mvcc.Hold(listings))
	s.workers.enqueue(c, func() { s.replyLater(c, a, listings, release) })
}

// holdFor calls release when the call ends, after longestAnswer, or when the returned function is called. Call that
// function when all records are read: the call ends only when the client has read the reply.
func holdFor(c *rpc.Call, release func()) (early func()) {
	ctx, cancel := context.WithTimeout(c.Context(), longestAnswer)
	context.AfterFunc(ctx, func() {
		cancel()
		release()
	})
	return cancel
}

// replyWhole sends a reply that is in memory, when the client has read enough of the earlier
// ones.
func (s *Service) replyWhole(c *rpc.Call, m rpc.Message) {
	if n := m.SizeVT(); n <= smallReply || c.ReserveReply(n, func() { s.workers.enqueue(c, func() { c.Reply(m) }) }) {
		c.Reply(m)
	}
}

// replyLater sends a reply with the records of listings, on a worker. It calls release when they are read.
func (s *Service) replyLater(c *rpc.Call, a *answer, listings []*mvcc.Listing, release func()) {
	var err error
	for _, l := range listings {
		if c.Finished() { // each listing may walk the whole index
			release()
			fail(c, context.DeadlineExceeded)
			return
		}
		err = errors.Join(err, l.Measure())
	}
	size := 0
	if err == nil {
		size = a.SizeVT()
		mvcc.Chain(listings)
	}
	switch {
	case err != nil:
	case size > math.MaxInt32:
		// checkAnswer refuses such requests, but the keys may have grown since then.
		err = tooLarge(size)
	case size > wholeReply:
		s.answers.do(c.Context(), c.Conn(), func() { s.streamAnswer(c, a, listings, release, longestAnswer) })
		return
	case !c.ReserveReply(size, func() { s.workers.enqueue(c, func() { s.replyLater(c, a, listings, release) }) }):
		return
	default:
		if err = a.load(); err == nil {
			release()
			c.Reply(a)
			return
		}
	}
	if c.Finished() {
		err = context.DeadlineExceeded // the end of the call has released the records
	} else if outdated(err) {
		err = errs.Timeout // the write has happened, and a snapshot has replaced the records of its answer
	}
	c.FailStatus(status.Convert(toStatus(err)))
}

// streamAnswer sends a large answer in pieces, on a goroutine of the engine. The listings must
// be pinned. It calls release when they are read.
func (s *Service) streamAnswer(c *rpc.Call, a *answer, listings []*mvcc.Listing, release func(), longest time.Duration) {
	c.Stream(func(ctx context.Context, stream *rpc.Stream) error {
		defer release()
		w := newWatchdog(stream, longest)
		defer w.stop()
		for _, l := range listings {
			l.InTurn(ctx.Done(), w.moved)
		}
		return s.sendSized(stream, a.SizeVT(), w, a.writeTo)
	})
}

// sendSized sends a message of size bytes that write writes in pieces.
func (s *Service) sendSized(stream *rpc.Stream, size int, w *watchdog, write func(*pieces) error) error {
	err := stream.SendSized(size, func(out *rpc.SizedWriter) error {
		p := &pieces{out: out, moved: w.moved}
		if err := write(p); err != nil {
			return err
		}
		return p.flushAbove(0)
	})
	if errors.Is(err, rpc.ErrSizeMismatch) {
		s.c.Logger.Error("reply size mismatch", zap.String("method", stream.Path()), zap.Int("announced-size", size), zap.Error(err))
	}
	return err
}
