package rpc

import (
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

func TestWeb_UploadsShareHalfOfTheConnectionWindow(t *testing.T) {
	p := rawDial(t, localDoor(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/stream":
			http.NewResponseController(w).Flush()
		case "/duplex":
			http.NewResponseController(w).EnableFullDuplex()
		}
		io.Copy(io.Discard, r.Body)
	}))
	limits := Limits{}.withDefaults()
	// lent begins an upload, and returns by how much its window grows.
	lent := func(id uint32, path string, more ...[2]string) int {
		p.hb.Reset()
		for _, f := range append([][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", path}, {":authority", "x"}}, more...) {
			p.he.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
		}
		p.fr.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: p.hb.Bytes(), EndHeaders: true})
		sent := limits.StreamWindow / 2
		p.data(id, make([]byte, sent), false)
		p.push()
		return int(p.until("a window", func(e event) bool { return e.typ == http2.FrameWindowUpdate && e.id == id }).incr) - sent
	}
	length := [2]string{"content-length", "1500000"}
	require.Zero(t, lent(1, "/stream"))
	require.Equal(t, 1500000, lent(3, "/", length))
	require.Equal(t, limits.ConnWindow/2-1500000, lent(5, "/", length))
	require.Zero(t, lent(7, "/", length))
	p.fr.WriteRSTStream(3, http2.ErrCodeCancel)
	require.Equal(t, limits.ConnWindow/4, lent(9, "/"), "an ended request returns its share")
	require.Zero(t, lent(11, "/duplex"))
}

func TestWeb_SendsContinueAtTheFirstReadOfTheBody(t *testing.T) {
	p := rawDial(t, localDoor(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/refused":
			w.WriteHeader(http.StatusForbidden)
			return
		case "/stream":
			http.NewResponseController(w).Flush()
		}
		io.Copy(io.Discard, r.Body)
	}))
	for i, c := range []struct {
		path string
		want []string
	}{{"/", []string{"100", "200"}}, {"/refused", []string{"403"}}, {"/stream", []string{"200"}}} {
		id := uint32(2*i + 1)
		p.hb.Reset()
		for _, f := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", c.path}, {":authority", "x"}, {"expect", "100-Continue"}} {
			p.he.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
		}
		p.fr.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: p.hb.Bytes(), EndHeaders: true})
		p.push()
		var statuses []string
		p.until("the end of the response", func(e event) bool {
			if e.id == id && e.typ == http2.FrameHeaders {
				if statuses = append(statuses, e.fields[":status"]); len(statuses) == 1 {
					p.data(id, []byte("body"), true)
					p.push()
				}
			}
			return e.id == id && e.end
		})
		require.Equal(t, c.want, statuses, c.path)
	}
}
