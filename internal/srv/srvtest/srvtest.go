// Package srvtest has a DNS server with SRV records, for tests.
package srvtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// Resolver returns a resolver that asks a DNS server on the loopback interface. records has the
// SRV records by name, such as "_etcd-server._tcp.example.test". Every target has the
// address 127.0.0.1. The server stops at the end of the test.
func Resolver(t testing.TB, records map[string][]net.SRV) *net.Resolver {
	t.Helper()
	conn := listen(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		serve(conn, records)
	}()
	t.Cleanup(func() {
		conn.Close()
		<-done
	})
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
}

// listen binds a random UDP port below the ephemeral port range.
func listen(t testing.TB) net.PacketConn {
	t.Helper()
	const lowest, ports, attempts = 10_000, 22_000, 100
	var err error
	for range attempts {
		var conn net.PacketConn
		if conn, err = net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", lowest+rand.IntN(ports))); err == nil {
			return conn
		}
	}
	t.Fatal(err)
	return nil
}

func serve(conn net.PacketConn, records map[string][]net.SRV) {
	buf := make([]byte, 1500)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buf[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		reply := dnsmessage.Message{
			ID: m.ID, Response: true, Authoritative: true,
			Questions: m.Questions,
			Answers:   answers(m.Questions[0], records),
		}
		if len(reply.Answers) == 0 {
			reply.RCode = dnsmessage.RCodeNameError
		}
		if out, err := reply.Pack(); err == nil {
			conn.WriteTo(out, from)
		}
	}
}

func answers(q dnsmessage.Question, records map[string][]net.SRV) (all []dnsmessage.Resource) {
	add := func(body dnsmessage.ResourceBody) {
		all = append(all, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: dnsmessage.ClassINET, TTL: 1}, Body: body})
	}
	asked := strings.TrimSuffix(q.Name.String(), ".")
	switch q.Type {
	case dnsmessage.TypeSRV:
		for _, r := range records[asked] {
			target := dnsmessage.MustNewName(strings.TrimSuffix(r.Target, ".") + ".")
			add(&dnsmessage.SRVResource{Target: target, Port: r.Port, Priority: r.Priority, Weight: r.Weight})
		}
	case dnsmessage.TypeA:
		for _, list := range records {
			for _, r := range list {
				if len(all) == 0 && strings.TrimSuffix(r.Target, ".") == asked {
					add(&dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}})
				}
			}
		}
	}
	return all
}
