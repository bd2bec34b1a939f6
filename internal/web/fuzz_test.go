package web

import (
	"bytes"
	"io"
	"testing"

	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
)

// FuzzRequest sends any body to the gateway. If the gateway accepts it, the services can decode
// the message, and its JSON gives the same message again.
func FuzzRequest(f *testing.F) {
	for _, seed := range []string{
		"", "{}", "null", "[]", `{"compare":[{"target":"VERSION","key":"Zm9v","version":"1","range_end":"AA=="}]}`,
		`{"success":[{"requestPut":{"key":"Zm9v","value":"_w"}},{"request_txn":{"failure":[{}]}}]} {}`,
		`{"success":[{"request_range":{"limit":-1,"sort_order":2}}],"x":{"y":[1,2,"\ud800"]}}`, `{"compare":`,
	} {
		f.Add([]byte(seed))
	}
	m, decoding := methodsByRoute()["/v3/kv/txn"], newGateway(0).decoding
	f.Fuzz(func(t *testing.T, body []byte) {
		const limit = 1 << 12
		r := newRequests(m, io.NopCloser(bytes.NewReader(body)), limit, decoding)
		b, err := r.next(t.Context())
		if err != nil {
			return
		}
		txn, again := &etcdserverpb.TxnRequest{}, &etcdserverpb.TxnRequest{}
		if err := txn.UnmarshalVT(b); err != nil {
			t.Fatalf("%q became %x: %v", body, b, err)
		}
		text, err := compact(txn)
		if err != nil {
			t.Fatal(err)
		}
		r = newRequests(m, io.NopCloser(bytes.NewReader(text)), 16*limit, decoding)
		if b, err = r.next(t.Context()); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if err := again.UnmarshalVT(b); err != nil || !proto.Equal(txn, again) {
			t.Fatalf("%q is %s, and that is %v, %v", body, text, again, err)
		}
	})
}
