package web

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
)

// pipeResponse is a response with a connection in memory.
type pipeResponse struct {
	http.ResponseWriter
	conn net.Conn
}

func (p pipeResponse) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return p.conn, bufio.NewReadWriter(bufio.NewReader(p.conn), bufio.NewWriter(p.conn)), nil
}

// Frames of a client, without payload and with a mask of zero.
const pingFrame, closeFrame = "\x89\x80\x00\x00\x00\x00", "\x88\x80\x00\x00\x00\x00"

// blockedSocket returns the client's end of a WebSocket on which the write of the line "text" is blocked.
func blockedSocket(t *testing.T) net.Conn {
	client, server := net.Pipe()
	t.Cleanup(func() { client.Close() })
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}, "Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="}}
	under := &hijacked{ResponseWriter: pipeResponse{httptest.NewRecorder(), server}}
	conn, err := websocket.Accept(under, r, nil)
	require.NoError(t, err)
	conn.CloseRead(t.Context())
	go io.WriteString(&socketWriter{ctx: t.Context(), conn: conn, under: under.conn}, "text\n")
	synctest.Wait()
	return client
}

func TestSocketWriter_ControlFramesWaitForASlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := blockedSocket(t)
		io.WriteString(client, pingFrame)
		time.Sleep(15 * time.Second)
		io.WriteString(client, closeFrame)
		synctest.Wait()
		got, err := io.ReadAll(client)
		require.NoError(t, err)
		require.Equal(t, "\x81\x04text"+"\x8a\x00"+"\x88\x00", string(got), "the line, the pong and the closing frame")
	})
}

func TestSocketWriter_LimitsUnreadPongs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ping := append([]byte{0x89, 0x80 | 125}, make([]byte, 4+125)...)
		_, err := blockedSocket(t).Write(bytes.Repeat(ping, 2*maxHeld/len(ping)))
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}
