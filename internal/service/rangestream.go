package service

import (
	"context"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/rpc"
)

// firstPart limits the keys in the first part of a streamed range.
const firstPart = 10

// rangeStream serves KV.RangeStream: a range in parts, all at one revision. The last part has
// the header, more and count.
func (s *Service) rangeStream(ctx context.Context, stream *rpc.Stream) error {
	r := &etcdserverpb.RangeRequest{}
	if err := s.receiveCounted(ctx, stream, r, &s.large.running); err != nil {
		return err
	}
	if err := checkRangeStream(r); err != nil {
		return toStatus(err)
	}
	who := s.access.LastingCredentialOf(stream)
	if !r.Serializable {
		if err := s.proposer.Barrier(ctx); err != nil {
			return toStatus(err)
		}
	} else if s.mayLack(r.Revision) {
		_ = s.proposer.Barrier(ctx) // see tryBarrier
	}
	s.counts.otherRanges.Add(1)
	for {
		l, revision, err := s.listForStream(ctx, who, r)
		if err == nil {
			err = s.sendParts(ctx, stream, l, revision, r)
		}
		if !outdated(err) {
			return toStatus(err)
		}
	}
}

// listForStream returns the pinned listing of a RangeStream, and the revision of its view.
func (s *Service) listForStream(ctx context.Context, who access.Credential, r *etcdserverpb.RangeRequest) (l *mvcc.Listing, revision int64, err error) {
	var limit scans
	if isLongScan(s.c.Machine.View().Keys, r) {
		limit = s.listScans
	} else if r.SortTarget == etcdserverpb.RangeRequest_VALUE { // other listings read no value yet
		limit = s.shortReads
	}
	if limit != nil {
		if err := limit.enter(ctx); err != nil {
			return nil, 0, err
		}
		defer limit.leave()
	}
	err = s.inView(func(view *machine.View) error {
		by, err := s.access.Permissions(view, who)
		if err == nil {
			err = by.Range(r)
		}
		if err != nil {
			return err
		}
		revision = view.Keys.Revision
		if l, err = view.Keys.List(r, listBudget); err != nil || r.CountOnly {
			return err
		}
		if err = l.Pin(l.Size > wholeReply); err != nil {
			l.Close()
		}
		return err
	})
	return l, revision, err
}

// isLongScan reports whether the listing of a range visits many keys, or loads many bytes to sort them.
func isLongScan(v *mvcc.View, r *etcdserverpb.RangeRequest) bool {
	room := mvcc.Room{Bytes: math.MaxInt64, Visits: shortScan}
	if r.SortTarget == etcdserverpb.RangeRequest_VALUE {
		room.Bytes = wholeReply
	}
	return !v.Fits(r, &room)
}

func checkRangeStream(r *etcdserverpb.RangeRequest) error {
	switch {
	case len(r.Key) == 0:
		return errs.EmptyKey
	case r.SortOrder < etcdserverpb.RangeRequest_NONE || r.SortOrder > etcdserverpb.RangeRequest_DESCEND:
		return errs.InvalidSortOption
	case r.SortOrder == etcdserverpb.RangeRequest_DESCEND,
		r.SortOrder == etcdserverpb.RangeRequest_ASCEND && r.SortTarget != etcdserverpb.RangeRequest_KEY: // a sort target alone is accepted, and sorts ascending
		return errs.StreamSortOrder
	case r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0:
		return errs.StreamRevisionFilter
	}
	return nil
}

// errStreamReplaced ends a stream if a snapshot has replaced the state after a part was sent.
var errStreamReplaced = status.Error(codes.Unavailable, "etcdserver: the member has installed a snapshot and cannot continue this stream; repeat the request")

// sendParts sends a listing, and closes it. If it returns an error for which outdated reports true, nothing was
// sent, and the caller may retry.
func (s *Service) sendParts(ctx context.Context, stream *rpc.Stream, l *mvcc.Listing, revision int64, r *etcdserverpb.RangeRequest) error {
	defer l.Close()
	w := newWatchdog(stream, longestListing)
	defer w.stop()
	l.InTurn(ctx.Done(), w.moved)
	var part []byte // the fields of a RangeResponse
	keys, want, begun := 0, firstPart, false
	if !r.CountOnly {
		err := l.Each(func(record []byte) error {
			if keys == want || len(part) > 2*s.c.MaxRequestBytes { // large values may follow many small ones
				begun = true
				if err := stream.Send(&partReply{fields: part}); err != nil {
					return err
				}
				w.moved()
				want = nextPart(keys, len(part), s.c.MaxRequestBytes)
				part, keys = part[:0], 0
			}
			part = protowire.AppendTag(part, 2, protowire.BytesType)
			part = protowire.AppendBytes(part, record)
			keys++
			return nil
		})
		if begun && outdated(err) {
			return errStreamReplaced
		}
		if err != nil {
			return err
		}
	}
	h := s.header(revision)
	return stream.Send(&partReply{header: h.AppendTo(nil), fields: appendRange(part, &mvcc.Result{Count: l.Count, More: l.More})})
}

// nextPart returns the number of keys for the next part, so that its size approaches the target
// given by most. The parameters keys and bytes describe the previous part.
func nextPart(keys, bytes, most int) int {
	switch {
	case bytes < most/2:
		return keys * 2
	case bytes > 2*most && keys > 1:
		return keys / 2
	}
	return keys
}

// partReply is a RangeStreamResponse.
type partReply struct {
	header, fields []byte // the encoded header of the RangeResponse, if any, and its other fields
}

// SizeVT implements rpc.Message.
func (p *partReply) SizeVT() int { return 1 + protowire.SizeBytes(len(p.header)+len(p.fields)) }

// MarshalToSizedBufferVT implements rpc.Message.
func (p *partReply) MarshalToSizedBufferVT(b []byte) (int, error) {
	b = protowire.AppendTag(b[len(b)-p.SizeVT():][:0], 1, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(len(p.header)+len(p.fields)))
	return len(append(append(b, p.header...), p.fields...)), nil
}

// toStatus converts err to a gRPC status error, which stream handlers must return.
func toStatus(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.Error(statusOf(err))
}
