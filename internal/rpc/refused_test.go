package rpc

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestStream_AnswersTheMessagesBeforeARefusedOne(t *testing.T) {
	for name, c := range map[string]struct {
		refused []byte
		status  string
	}{
		"too large":    {message(strings.Repeat("x", 101)), "8"},
		"unknown flag": {[]byte{7, 0, 0, 0, 0}, "13"},
	} {
		t.Run(name, func(t *testing.T) {
			arrived, release := context.WithCancel(t.Context())
			defer release()
			p := rawDial(t, start(t, func(o *Options) {
				o.Limits.MaxMessage = 100
				o.Methods = append(o.Methods, Method{Path: "/test.S/Late", Stream: func(_ context.Context, s *Stream) error {
					<-arrived.Done()
					for {
						m, err := s.Recv()
						if err == nil {
							err = s.Send(rawMessage(m))
						}
						if err != nil {
							return err
						}
					}
				}})
			}))
			p.headers(1, "Late", false)
			p.data(1, append(message("before"), c.refused...), false)
			p.data(1, message("after"), true)
			require.NoError(t, p.fr.WritePing(false, [8]byte{}))
			p.push()
			var answers string
			end := p.until("the trailers", func(e event) bool {
				switch e.typ {
				case http2.FramePing: // the server has read all messages
					release()
				case http2.FrameData:
					answers += e.data
				}
				return e.end
			})
			require.Equal(t, string(message("before")), answers)
			require.Equal(t, c.status, end.fields["grpc-status"])
		})
	}
}

func TestLocalCall_AnswersTheMessagesBeforeARefusedOne(t *testing.T) {
	h := localDoor(t, func(w http.ResponseWriter, r *http.Request) {
		l, err := Local(r, "/test.S/Bidi", nil)
		if !assert.NoError(t, err) {
			return
		}
		defer l.Close()
		assert.NoError(t, l.Send([]byte("before")))
		assert.ErrorIs(t, l.Send(make([]byte, 101)), io.EOF)
		assert.ErrorIs(t, l.Send([]byte("after")), io.EOF)
		l.CloseSend()
		m, err := l.Recv(upTo1MB)
		assert.NoError(t, err)
		assert.Equal(t, "before", string(m))
		_, err = l.Recv(upTo1MB)
		assert.Equal(t, codes.ResourceExhausted, status.Code(err))
	}, func(o *Options) { o.Limits.MaxMessage = 100 })
	res, err := http.Get("http://" + h.addr)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
}
