package grpcproxy

import (
	"crypto/sha256"
	"crypto/tls"

	"google.golang.org/grpc/metadata"

	"etcd.alt/internal/caller"
	"etcd.alt/internal/rpc"
)

// identity has everything on which the access checks of a member depend. Only clients with the same identity
// share answers.
//
// The member never sees the client's certificate. The certificate is still part of the identity, so that data read
// with one certificate is never shown to the holder of another.
type identity struct {
	token, authorization string
	certificate          string // its hash; "" without one
	needsLeader          bool   // the member ends the stream when it has no leader
}

// origin is the client of a call.
type origin struct {
	identity identity
	metadata metadata.MD // forwarded to the member; read-only
	block    []byte      // the encoded headers for the member; set by originOfCall only
	led      []byte      // block with the hasleader header, which requires a leader
}

func originOf(conn *rpc.Conn, all each) *origin {
	c := &origin{metadata: metadataOf(all)}
	first := func(key string) string {
		if values := c.metadata[key]; len(values) > 0 {
			return values[0]
		}
		return ""
	}
	c.identity = identity{token: first("token"), authorization: first("authorization"), needsLeader: needsLeader(c.metadata)}
	c.identity.certificate, _ = conn.State().(string)
	return c
}

// originOfCall returns the client of a call. It is computed once for all calls with the same header
// block.
func (p *Proxy) originOfCall(call *rpc.Call) *origin {
	if c, ok := call.HeaderCache().(*origin); ok {
		return c
	}
	c := originOf(call.Conn(), call.EachMetadata)
	secure := p.endpoints()[0].secure
	c.block = caller.HeaderBlock(secure, call.Path(), c.metadata)
	led := c.metadata.Copy() // also with one endpoint: more may be found later
	led.Set("hasleader", "true")
	c.led = caller.HeaderBlock(secure, call.Path(), led)
	call.SetHeaderCache(c)
	return c
}

// certificateOf returns the hash of a client's certificate.
func certificateOf(state *tls.ConnectionState) string {
	if state == nil || len(state.PeerCertificates) == 0 {
		return ""
	}
	sum := sha256.Sum256(state.PeerCertificates[0].Raw)
	return string(sum[:])
}
