package rpc

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
)

// Data stored for a header block is available to later calls of the connection with the same
// block, and to no others.
func TestHeaderCache_IsPerHeaderBlock(t *testing.T) {
	h := start(t, func(o *Options) {
		o.Methods = append(o.Methods, Method{Path: "/test.S/Memo", Inline: func(c *Call) {
			had, _ := c.HeaderCache().(string)
			who, _ := c.Metadata("who")
			c.SetHeaderCache(who)
			c.Fail(codes.OutOfRange, "had:"+had)
		}})
	})
	p := rawDial(t, h)
	id := uint32(1)
	ask := func(p *rawPeer, want string, extra ...string) {
		t.Helper()
		p.headers(id, "Memo", false, extra...)
		p.data(id, message("x"), true)
		p.push()
		if got := p.wantStatus(id, "11").fields["grpc-message"]; got != want {
			t.Fatalf("%q instead of %q", got, want)
		}
		id += 2
	}
	// The first block adds its fields to HPACK's table and is not cached. The second consists
	// of indices.
	for _, who := range []string{"alice", "bob"} {
		ask(p, "had:", "who", who)
		ask(p, "had:", "who", who)
		ask(p, "had:"+who, "who", who)
	}
	ask(p, "had:", "who", "alice") // the table has changed since
	ask(p, "had:alice", "who", "alice")
	ask(p, "had:bob", "who", "bob")
	ask(p, "had:alice", "who", "alice")
	for _, end := range []string{"1", "2"} { // a field that is never indexed
		token := strings.Repeat("t", 1000) + end
		ask(p, "had:", "who", "alice", "authorization", token)
		ask(p, "had:alice", "who", "alice", "authorization", token)
	}
	ask(rawDial(t, h), "had:", "who", "alice")
}

// If a block that changes the table were cached, later indices could name the token of another caller.
func TestCacheable_FindsTheEndOfEachField(t *testing.T) {
	for _, name := range []string{":path", "authorization", strings.Repeat("n", 300)} {
		for _, letter := range []string{"a", "\x82", "@"} { // Huffman coding shortens only the first
			for n := range 2 * maxCachedBytes {
				var block bytes.Buffer
				e := hpack.NewEncoder(&block)
				require.NoError(t, e.WriteField(hpack.HeaderField{Name: name, Value: strings.Repeat(letter, n), Sensitive: true}))
				require.Equal(t, block.Len() <= maxCachedBytes, cacheable(block.Bytes()), n)
				require.False(t, cacheable(block.Bytes()[:block.Len()-1]), n)
				require.NoError(t, e.WriteField(hpack.HeaderField{Name: "token", Value: "t"}))
				require.False(t, cacheable(block.Bytes()), n)
			}
		}
	}
	require.True(t, cacheable(bytes.Repeat([]byte{0xff, 0x40}, maxCachedFields)))
	require.False(t, cacheable(bytes.Repeat([]byte{0x82}, maxCachedFields+1)))
	require.False(t, cacheable([]byte{hpackTableSize0, 0}))
}

func TestHeaderCache_ALongBlockCountsAsMemory(t *testing.T) {
	retained := make(chan int, 1)
	h := start(t, func(o *Options) {
		o.Methods = append(o.Methods, Method{Path: "/test.S/Retained", Inline: func(c *Call) {
			retained <- c.RetainedBytes()
			c.Reply(rawMessage(""))
		}})
	})
	p := rawDial(t, h)
	token := strings.Repeat("t", 2000)
	for i := range uint32(3) { // the block changes the table, enters the cache, and is found there
		p.headers(2*i+1, "Retained", false, "authorization", token)
		p.data(2*i+1, message("x"), true)
		p.push()
		require.Greater(t, <-retained, len(token), i)
	}
}
