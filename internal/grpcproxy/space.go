package grpcproxy

import (
	"bytes"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"etcd.alt/api/electionpb"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
	"etcd.alt/api/mvccpb"
)

// message is an API message that can be decoded and encoded again.
type message interface {
	UnmarshalVT([]byte) error
	MarshalVT() ([]byte, error)
}

// space is a namespace: a key prefix that clients see as the whole keyspace. It is empty for none.
type space string

// inward returns the request with the namespace prepended to its keys.
func (p *Proxy) inward(path string, request []byte) ([]byte, error) {
	s := space(p.config.Namespace)
	if s == "" {
		return request, nil
	}
	switch path {
	case rangePath, rangeStreamPath:
		return changed(request, &etcdserverpb.RangeRequest{}, s.toRange)
	case "/etcdserverpb.KV/Put":
		return changed(request, &etcdserverpb.PutRequest{}, s.toPut)
	case "/etcdserverpb.KV/DeleteRange":
		return changed(request, &etcdserverpb.DeleteRangeRequest{}, s.toDelete)
	case txnPath:
		return changed(request, &etcdserverpb.TxnRequest{}, s.toTxn)
	case "/v3lockpb.Lock/Lock":
		return changed(request, &lockpb.LockRequest{}, func(r *lockpb.LockRequest) { r.Name = s.inside(r.Name) })
	case "/v3lockpb.Lock/Unlock":
		return changed(request, &lockpb.UnlockRequest{}, func(r *lockpb.UnlockRequest) { r.Key, _ = s.interval(r.Key, nil) })
	case "/v3electionpb.Election/Campaign":
		return changed(request, &electionpb.CampaignRequest{}, func(r *electionpb.CampaignRequest) { r.Name = s.inside(r.Name) })
	case "/v3electionpb.Election/Leader", "/v3electionpb.Election/Observe":
		return changed(request, &electionpb.LeaderRequest{}, func(r *electionpb.LeaderRequest) { r.Name = s.inside(r.Name) })
	case "/v3electionpb.Election/Proclaim":
		return changed(request, &electionpb.ProclaimRequest{}, func(r *electionpb.ProclaimRequest) { s.leader(r.Leader, s.inside) })
	case "/v3electionpb.Election/Resign":
		return changed(request, &electionpb.ResignRequest{}, func(r *electionpb.ResignRequest) { s.leader(r.Leader, s.inside) })
	}
	return request, nil
}

// outward returns the answer with the namespace removed from its keys.
func (p *Proxy) outward(path string, answer raw) (raw, error) {
	s := space(p.config.Namespace)
	if s == "" {
		return answer, nil
	}
	var out []byte
	var err error
	switch path {
	case rangePath:
		out, err = changed(answer, &etcdserverpb.RangeResponse{}, s.fromRange)
	case rangeStreamPath:
		out, err = changed(answer, &etcdserverpb.RangeStreamResponse{}, func(r *etcdserverpb.RangeStreamResponse) { s.fromRange(r.RangeResponse) })
	case "/etcdserverpb.KV/Put":
		out, err = changed(answer, &etcdserverpb.PutResponse{}, func(r *etcdserverpb.PutResponse) { s.strip(r.PrevKv) })
	case "/etcdserverpb.KV/DeleteRange":
		out, err = changed(answer, &etcdserverpb.DeleteRangeResponse{}, func(r *etcdserverpb.DeleteRangeResponse) { s.strip(r.PrevKvs...) })
	case txnPath:
		out, err = changed(answer, &etcdserverpb.TxnResponse{}, s.fromTxn)
	case "/etcdserverpb.Lease/LeaseTimeToLive":
		out, err = changed(answer, &etcdserverpb.LeaseTimeToLiveResponse{}, s.fromLease)
	case "/v3lockpb.Lock/Lock":
		out, err = changed(answer, &lockpb.LockResponse{}, func(r *lockpb.LockResponse) { r.Key = s.outside(r.Key) })
	case "/v3electionpb.Election/Campaign":
		out, err = changed(answer, &electionpb.CampaignResponse{}, func(r *electionpb.CampaignResponse) { s.leader(r.Leader, s.outside) })
	case "/v3electionpb.Election/Leader", "/v3electionpb.Election/Observe":
		out, err = changed(answer, &electionpb.LeaderResponse{}, func(r *electionpb.LeaderResponse) { s.strip(r.Kv) })
	default:
		return answer, nil
	}
	return out, err
}

// changed decodes a message, changes it, and encodes it again.
func changed[M message](encoded []byte, m M, change func(M)) ([]byte, error) {
	if err := m.UnmarshalVT(encoded); err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	change(m)
	return m.MarshalVT()
}

// inside prepends the namespace to a key.
func (s space) inside(key []byte) []byte { return append([]byte(s), key...) }

// outside removes the namespace from a key.
func (s space) outside(key []byte) []byte { return bytes.TrimPrefix(key, []byte(s)) }

// interval maps a client's key range into the namespace. For an empty key it returns an empty key and no range end,
// which the member rejects. So the result never covers keys outside the namespace.
func (s space) interval(key, end []byte) (from, to []byte) {
	switch {
	case len(key) == 0:
		return nil, nil
	case len(end) == 0:
		return s.inside(key), nil
	case len(end) == 1 && end[0] == 0:
		return s.inside(key), s.end()
	}
	return s.inside(key), s.inside(end)
}

// end returns the first key after the namespace, or "\x00" (no upper bound) if there is none.
func (s space) end() []byte {
	end := []byte(s)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] < 0xff {
			end[i]++
			return end[:i+1]
		}
	}
	return []byte{0}
}

func (s space) toRange(r *etcdserverpb.RangeRequest) {
	r.Key, r.RangeEnd = s.interval(r.Key, r.RangeEnd)
}

func (s space) toPut(r *etcdserverpb.PutRequest) { r.Key, _ = s.interval(r.Key, nil) }

func (s space) toDelete(r *etcdserverpb.DeleteRangeRequest) {
	r.Key, r.RangeEnd = s.interval(r.Key, r.RangeEnd)
}

func (s space) toTxn(r *etcdserverpb.TxnRequest) {
	for _, c := range r.Compare {
		c.Key, c.RangeEnd = s.interval(c.Key, c.RangeEnd)
	}
	for _, ops := range [...][]*etcdserverpb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			switch op := op.Request.(type) {
			case *etcdserverpb.RequestOp_RequestRange:
				s.toRange(op.RequestRange)
			case *etcdserverpb.RequestOp_RequestPut:
				s.toPut(op.RequestPut)
			case *etcdserverpb.RequestOp_RequestDeleteRange:
				s.toDelete(op.RequestDeleteRange)
			case *etcdserverpb.RequestOp_RequestTxn:
				s.toTxn(op.RequestTxn)
			}
		}
	}
}

// strip removes the namespace from the keys of kvs.
func (s space) strip(kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		if kv != nil {
			kv.Key = s.outside(kv.Key)
		}
	}
}

func (s space) fromRange(r *etcdserverpb.RangeResponse) { s.strip(r.GetKvs()...) }

func (s space) fromTxn(r *etcdserverpb.TxnResponse) {
	for _, op := range r.Responses {
		switch op := op.Response.(type) {
		case *etcdserverpb.ResponseOp_ResponseRange:
			s.fromRange(op.ResponseRange)
		case *etcdserverpb.ResponseOp_ResponsePut:
			s.strip(op.ResponsePut.PrevKv)
		case *etcdserverpb.ResponseOp_ResponseDeleteRange:
			s.strip(op.ResponseDeleteRange.PrevKvs...)
		case *etcdserverpb.ResponseOp_ResponseTxn:
			s.fromTxn(op.ResponseTxn)
		}
	}
}

// fromLease leaves out the keys of a lease that are not in the space.
func (s space) fromLease(r *etcdserverpb.LeaseTimeToLiveResponse) {
	kept := r.Keys[:0]
	for _, key := range r.Keys {
		if bytes.HasPrefix(key, []byte(s)) {
			kept = append(kept, s.outside(key))
		}
	}
	r.Keys = kept
}

// leader renames the key of an election's leader. An empty key stays empty, so that the member rejects it.
func (s space) leader(l *electionpb.LeaderKey, rename func([]byte) []byte) {
	if l != nil && len(l.Key) > 0 {
		l.Name, l.Key = rename(l.Name), rename(l.Key)
	}
}

// fromEvent removes the namespace from the current and the previous key-value pair of an event.
func (s space) fromEvent(e *mvccpb.Event) { s.strip(e.Kv, e.PrevKv) }
