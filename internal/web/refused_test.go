package web

import (
	"io"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"etcd.alt/internal/rpc"
)

const (
	twoRenewals = `{"ID":"7"}{"ID":"8"}`
	twoAnswers  = `{"result":{"ID":"7","TTL":"5"}}` + "\n" + `{"result":{"ID":"8","TTL":"5"}}` + "\n"
)

func TestGateway_AnswersTheRequestsBeforeARefusedOne(t *testing.T) {
	url := serve(t, []rpc.Method{{Path: "/etcdserverpb.Lease/LeaseKeepAlive", Stream: keepAlive}})
	for name, c := range map[string]struct{ refused, code string }{
		"no JSON":     {`{]`, "3"},
		"wrong type":  {`{"ID":"x"}`, "3"},
		"above limit": {`{"x":"` + strings.Repeat("A", 4<<10) + `"}`, "8"},
	} {
		for protocol, client := range clients(t) {
			t.Run(name+" "+protocol, func(t *testing.T) {
				res, err := client.Post(url+"/v3/lease/keepalive", "application/json", strings.NewReader(twoRenewals+c.refused+`{"ID":"9"}`))
				require.NoError(t, err)
				defer res.Body.Close()
				lines, err := io.ReadAll(res.Body)
				require.NoError(t, err)
				require.Contains(t, string(lines), twoAnswers+`{"error":{"code":`+c.code+",")
				require.Equal(t, 3, strings.Count(string(lines), "\n"))
			})
		}
	}
}

func TestWebSocket_AnswersTheRequestsBeforeARefusedOne(t *testing.T) {
	url := serve(t, []rpc.Method{{Path: "/etcdserverpb.Lease/LeaseKeepAlive", Stream: keepAlive}})
	for name, c := range map[string]struct{ refused, code string }{
		"no JSON":     {`{]`, "3"},
		"above limit": {`{"x":"` + strings.Repeat("A", 4<<10) + `"}`, "8"},
		"many pieces": {`{"x":"` + strings.Repeat("A", 2*maxPiece) + `"}`, "8"},
	} {
		t.Run(name, func(t *testing.T) {
			conn, _, err := websocket.Dial(t.Context(), url+"/v3/lease/keepalive", nil)
			require.NoError(t, err)
			defer conn.CloseNow()
			require.NoError(t, conn.Write(t.Context(), websocket.MessageText, []byte(twoRenewals)))
			_ = conn.Write(t.Context(), websocket.MessageText, []byte(c.refused)) // the member need not read all of it
			var lines string
			for range 3 {
				_, line, err := conn.Read(t.Context())
				require.NoError(t, err, lines)
				lines += string(line) + "\n"
			}
			require.Contains(t, lines, twoAnswers+`{"error":{"code":`+c.code+",")
		})
	}
}

func TestWebSocket_JoinsThePiecesOfALargeRequest(t *testing.T) {
	address := serveBehind(t, newGateway(4*maxPiece), []rpc.Method{{Path: "/etcdserverpb.Lease/LeaseKeepAlive", Stream: keepAlive}})
	conn, _, err := websocket.Dial(t.Context(), "ws://"+address+"/v3/lease/keepalive", nil)
	require.NoError(t, err)
	defer conn.CloseNow()
	const head, tail = `{"x":"`, `","ID":"7"}`
	for _, size := range []int{maxPiece - 1, maxPiece, maxPiece + 1, 2 * maxPiece, 3*maxPiece + 7} {
		request := head + strings.Repeat("A", size-len(head+tail)) + tail
		require.NoError(t, conn.Write(t.Context(), websocket.MessageText, []byte(request)))
		_, line, err := conn.Read(t.Context())
		require.NoError(t, err)
		require.Equal(t, `{"result":{"ID":"7","TTL":"5"}}`, string(line), size)
	}
}
