package client

import (
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// Namespace returns a client whose keys all begin with prefix. The client adds the prefix to the keys
// of requests, and removes it from the keys of results:
//
//	app := c.Namespace("app/")
//	_, err := app.Put(ctx, "color", "red") // writes app/color
//
// This holds for keys, ranges, transactions, watches, the keys of leases, and for locks and elections
// over the client. It does not hold for permissions of roles, snapshots and hashes. A range to the end of
// all keys stops at the end of the namespace.
//
// A namespace is a convention among clients, not access control. To protect the keys, give each user a
// role with permissions for its prefix. The client shares connections with c, and Close of either
// closes both.
func (c *Client) Namespace(prefix string) *Client {
	n := *c
	n.space += prefix
	return &n
}

// enter returns req with the namespace prepended to its keys. It does not modify req.
func (c *Client) enter(req proto.Message) proto.Message {
	if c.space == "" {
		return req
	}
	req = proto.Clone(req) // a caller may use its parts again
	switch r := req.(type) {
	case *etcdserverpb.RangeRequest:
		c.enterRange(&r.Key, &r.RangeEnd)
	case *etcdserverpb.PutRequest:
		c.enterRange(&r.Key, nil)
	case *etcdserverpb.DeleteRangeRequest:
		c.enterRange(&r.Key, &r.RangeEnd)
	case *etcdserverpb.TxnRequest:
		c.enterTxn(r)
	case *etcdserverpb.WatchCreateRequest:
		if len(r.Key) == 0 { // unlike other requests, a watch allows an empty key: it means the lowest key
			r.Key = []byte{0}
		}
		c.enterRange(&r.Key, &r.RangeEnd)
	}
	return req
}

func (c *Client) enterTxn(r *etcdserverpb.TxnRequest) {
	for _, one := range r.Compare {
		c.enterRange(&one.Key, &one.RangeEnd)
	}
	for _, list := range [][]*etcdserverpb.RequestOp{r.Success, r.Failure} {
		for _, one := range list {
			switch op := one.Request.(type) {
			case *etcdserverpb.RequestOp_RequestRange:
				c.enterRange(&op.RequestRange.Key, &op.RequestRange.RangeEnd)
			case *etcdserverpb.RequestOp_RequestPut:
				c.enterRange(&op.RequestPut.Key, nil)
			case *etcdserverpb.RequestOp_RequestDeleteRange:
				c.enterRange(&op.RequestDeleteRange.Key, &op.RequestDeleteRange.RangeEnd)
			case *etcdserverpb.RequestOp_RequestTxn:
				c.enterTxn(op.RequestTxn)
			}
		}
	}
}

// enterRange moves a key, or a range if there is an end, into the namespace.
func (c *Client) enterRange(key, end *[]byte) {
	if len(*key) == 0 {
		return // the server refuses it
	}
	*key = append([]byte(c.space), *key...)
	switch {
	case end == nil || len(*end) == 0:
	case len(*end) == 1 && (*end)[0] == 0:
		*end = prefixEnd([]byte(c.space))
	default:
		*end = append([]byte(c.space), *end...)
	}
}

// leave removes the namespace from the keys of a response.
func (c *Client) leave(res proto.Message) {
	if c.space == "" {
		return
	}
	switch r := res.(type) {
	case *etcdserverpb.RangeResponse:
		c.leaveKeys(r.GetKvs()...)
	case *etcdserverpb.PutResponse:
		c.leaveKeys(r.PrevKv)
	case *etcdserverpb.DeleteRangeResponse:
		c.leaveKeys(r.PrevKvs...)
	case *etcdserverpb.TxnResponse:
		for _, one := range r.Responses {
			switch op := one.Response.(type) {
			case *etcdserverpb.ResponseOp_ResponseRange:
				c.leave(op.ResponseRange)
			case *etcdserverpb.ResponseOp_ResponsePut:
				c.leave(op.ResponsePut)
			case *etcdserverpb.ResponseOp_ResponseDeleteRange:
				c.leave(op.ResponseDeleteRange)
			case *etcdserverpb.ResponseOp_ResponseTxn:
				c.leave(op.ResponseTxn)
			}
		}
	case *etcdserverpb.LeaseTimeToLiveResponse:
		var keys [][]byte
		for _, key := range r.Keys {
			if len(key) > len(c.space) && string(key[:len(c.space)]) == c.space {
				keys = append(keys, key[len(c.space):])
			}
		}
		r.Keys = keys
	}
}

func (c *Client) leaveKeys(kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		if kv != nil {
			kv.Key = kv.Key[len(c.space):]
		}
	}
}

func (c *Client) leaveEvents(events []*Event) {
	if c.space == "" {
		return
	}
	for _, e := range events {
		c.leaveKeys(e.Kv, e.PrevKv)
	}
}
