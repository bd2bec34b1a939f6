package service

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/rpc"
)

// Limits of large replies.
const (
	// wholeReply is the size up to which a reply is built in memory.
	wholeReply = 256 << 10
	// listBudget limits the memory of one listing in addition to its records. A sorted or
	// filtered listing holds its keys; a listing sorted by value holds its values.
	listBudget = 64 << 20
	// stalledListing is how long a client may read nothing of a listing, and longestListing how
	// long the whole listing may take. Each listing delays the deletion of compacted records.
	stalledListing = time.Minute
	longestListing = 10 * time.Minute
	// pieceBytes is the size of the pieces that are passed to the engine.
	pieceBytes = 16 << 10
)

// tooLarge returns gRPC's error for a reply of more than math.MaxInt32 bytes.
func tooLarge(size int) error {
	return status.Errorf(codes.ResourceExhausted, "grpc: trying to send message larger than max (%d vs. %d)", size, math.MaxInt32)
}

// answerRange answers a range on a worker. It builds a reply of up to wholeReply bytes in memory.
// It sends a larger one in pieces from a pinned revision, as fast as the client reads. A reply of
// more than math.MaxInt32 bytes is refused. Pins are limited: if none is free, the call fails with
// errs.TooManyRequests. A slow client loses its stream and its pin after stalledListing without
// progress, or after longestListing in total.
//
// For metrics and the log of slow reads, a range that is sent in pieces ends when its stream starts.
func (s *Service) answerRange(c *rpc.Call, r *etcdserverpb.RangeRequest) {
	began, waits := c.Now(), false
	records, size := 0, 0
	err := s.inViewFor(c, func(view *machine.View) error {
		if err := s.mayRange(view, c, r); err != nil {
			return err
		}
		l, err := view.Keys.List(r, listBudget)
		if err != nil {
			return err
		}
		reply := &rangeReply{s.header(view.Keys.Revision), mvcc.Result{Count: l.Count, More: l.More}}
		size = reply.SizeVT() + l.Size
		records = l.Records()
		switch {
		case size > math.MaxInt32:
			l.Close()
			return tooLarge(size)
		case size > wholeReply:
			if err := l.Pin(false); err != nil {
				l.Close()
				return err
			}
			s.streamRange(c, reply, l, size)
			return nil
		}
		defer l.Close()
		if waits = !s.mayAnswer(c, r, size); waits {
			return nil
		}
		return l.Whole(func(records [][]byte) {
			reply.KVs = records
			c.Reply(reply)
		})
	})
	if waits {
		return
	}
	s.counts.ranged(c, began, err)
	s.noteSlowRange(c, r, records, size, err)
	if err != nil {
		c.FailStatus(status.Convert(toStatus(err)))
	}
}

// streamRange sends a listing on a goroutine of the engine, and closes it.
func (s *Service) streamRange(c *rpc.Call, reply *rangeReply, l *mvcc.Listing, size int) {
	ok := c.Stream(func(ctx context.Context, stream *rpc.Stream) error {
		defer l.Close()
		w := newWatchdog(stream, longestListing)
		defer w.stop()
		l.InTurn(ctx.Done(), w.moved)
		// Header, then records, then more and count: in the order of the fields.
		return s.sendSized(stream, size, w, func(p *pieces) error {
			p.buf = reply.header.AppendTo(p.buf)
			if err := p.records(2, nil, l); err != nil {
				return err
			}
			p.buf = appendRange(p.buf, &mvcc.Result{Count: l.Count, More: l.More})
			return nil
		})
	})
	if !ok {
		l.Close()
	}
}

// pieces gathers small writes. If out is nil, all of them stay in buf.
type pieces struct {
	out   *rpc.SizedWriter
	buf   []byte
	moved func()
}

func (p *pieces) flushAbove(n int) error {
	if len(p.buf) <= n || p.out == nil {
		return nil
	}
	_, err := p.out.Write(p.buf)
	p.buf = p.buf[:0]
	p.moved()
	return err
}

// Buffer implements mvcc.Output.
func (p *pieces) Buffer(n int) ([]byte, error) { return p.out.Buffer(n) }

// Send implements mvcc.Output.
func (p *pieces) Send(b []byte) error {
	err := p.out.Send(b)
	p.moved()
	return err
}
