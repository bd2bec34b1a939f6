package rpc

import (
	"context"
	"encoding/binary"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/net/http2"
)

// numbers returns a message without equal parts, which differs from that of each other seed.
func numbers(seed, size int) []byte {
	b := make([]byte, 0, size+8)
	for i := 0; len(b) < size; i++ {
		b = binary.LittleEndian.AppendUint64(b, uint64(seed)<<32|uint64(i))
	}
	return b[:size]
}

// The buffers of pieces are used again. Each call must get its own bytes, also while those of others wait for the client.
func TestSendSized_CallsGetTheirOwnBytes(t *testing.T) {
	const size = 1_000_001
	h := start(t, func(o *Options) {
		o.Methods = append(o.Methods, Method{Path: "/test.S/Numbers", Stream: func(_ context.Context, s *Stream) error {
			m, err := s.Recv()
			if err != nil {
				return err
			}
			seed, err := strconv.Atoi(string(m))
			if err != nil {
				return err
			}
			return s.SendSized(size, func(w *SizedWriter) error {
				_, err := w.Write(numbers(seed, size))
				return err
			})
		}})
	})
	cc, ctx := dial(t, h), testContext(t)
	var calls sync.WaitGroup
	defer calls.Wait()
	for seed := range 32 {
		calls.Go(func() {
			got, err := call(ctx, cc, "Numbers", strconv.Itoa(seed))
			if err != nil {
				t.Error(err)
			} else if got != string(numbers(seed, size)) {
				t.Errorf("call %d got other bytes", seed)
			}
		})
	}
}

// Clients report INTERNAL_ERROR as a fault of the server, and CANCEL as their own deadline.
func TestSendSized_IsCancelledAtTheDeadline(t *testing.T) {
	h := start(t, func(o *Options) {
		o.Methods = append(o.Methods, Method{Path: "/test.S/Late", Stream: func(_ context.Context, s *Stream) error {
			return s.SendSized(1, func(*SizedWriter) error {
				c := s.Conn()
				c.mu.Lock()
				defer c.mu.Unlock()
				s.call.deadline = c.s.now() // the timer of the connection has not fired yet
				return context.DeadlineExceeded
			})
		}})
	})
	p := rawDial(t, h)
	p.call(1, "Late", "x")
	p.push()
	p.wantReset(1, http2.ErrCodeCancel)
}
