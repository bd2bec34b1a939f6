package oracle

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

// capabilities has the optional features that the tested member supports. The generator uses only those.
type capabilities struct{ compact, hashKV, lease bool }

// probe determines the capabilities with harmless requests.
func probe(ours *side) (capabilities, error) {
	served := func(request proto.Message) (bool, error) {
		a, err := ours.call(request)
		return err == nil && a.Code != codes.Unimplemented, err
	}
	var c capabilities
	var err error
	if c.compact, err = served(&pb.CompactionRequest{Revision: -1}); err != nil {
		return c, err
	}
	if c.hashKV, err = served(&pb.HashKVRequest{Revision: -1}); err != nil {
		return c, err
	}
	c.lease, err = served(&pb.LeaseRevokeRequest{ID: 1})
	return c, err
}

// state is the state of the store according to the answers. The generator uses it to make
// relevant requests.
type state struct {
	revision int64
	// compacted is the revision of the last compaction, -1 before the first.
	compacted int64
	// seen has, for each key, the record that a range returned last. The record may be outdated.
	seen map[string]*mvccpb.KeyValue
	// hashes has 3.4's answers to HashKV since the last compaction, by revision.
	hashes map[int64]*pb.HashKVResponse
	// atCompaction has the hashes of compacted revisions from before their compactions, if they
	// were requested since the last start of the tested member.
	atCompaction map[int64]*pb.HashKVResponse
	// emptied has the compacted revisions at which no key exists.
	emptied []int64
}

func newState() *state {
	return &state{revision: 1, compacted: -1, seen: map[string]*mvccpb.KeyValue{}, hashes: map[int64]*pb.HashKVResponse{}, atCompaction: map[int64]*pb.HashKVResponse{}}
}

// observe updates the state from an operation and its answer.
func (s *state) observe(op Operation, answer Answer) {
	if op.isRestart() {
		clear(s.atCompaction)
		return
	}
	if answer.failed() {
		return
	}
	if m, ok := answer.Message.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		s.revision = max(s.revision, m.GetHeader().GetRevision())
	}
	switch r := op.Request.(type) {
	case *pb.CompactionRequest:
		s.compacted = r.Revision
		if h := s.hashes[r.Revision]; h != nil {
			s.atCompaction[r.Revision] = h
		}
		clear(s.hashes)
	case *pb.HashKVRequest:
		at := r.Revision
		if at == 0 {
			at = s.revision
		}
		s.hashes[at] = answer.Message.(*pb.HashKVResponse)
	case *pb.RangeRequest, *pb.TxnRequest:
		eachRanged(r, answer.Message, func(_ *pb.RangeRequest, res *pb.RangeResponse) {
			for _, kv := range res.Kvs {
				s.seen[string(kv.Key)] = kv
			}
		})
	}
}
