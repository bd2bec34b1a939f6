package rpc

import (
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
)

// ErrSizeMismatch is returned by SendSized if fill did not write the announced size. The stream
// was reset.
var ErrSizeMismatch = errors.New("rpc: message is not of the announced size")

// SendSized sends a message of exactly size bytes that fill writes in pieces, so that it is
// never completely in memory. After its first byte the message cannot be withdrawn. If fill
// fails, or writes more or less, the stream is reset, and the client does not get the handler's
// status. After the deadline, the reset has the code CANCEL.
func (s *Stream) SendSized(size int, fill func(w *SizedWriter) error) error {
	var prefix [5]byte
	binary.BigEndian.PutUint32(prefix[1:], uint32(size))
	if err := s.send(prefix[:], -1); err != nil {
		return err
	}
	w := &SizedWriter{s: s, left: size}
	err := fill(w)
	if err == nil && w.left == 0 {
		c := s.call.conn
		c.mu.Lock()
		s.call.countLocked(size)
		c.mu.Unlock()
		return nil
	}
	if err == nil {
		err = fmt.Errorf("%w: %d bytes missing", ErrSizeMismatch, w.left)
	}
	c := s.call.conn
	c.mu.Lock()
	if s.call.expiredLocked() { // its context may end before the timer of the connection fires
		c.expireLocked(s.call)
	} else {
		c.resetLocked(s.call, http2.ErrCodeInternal, codes.Internal)
	}
	c.flushLocked()
	c.mu.Unlock()
	return err
}

// SizedWriter takes the pieces of a message.
type SizedWriter struct {
	s    *Stream
	left int
}

// pieceBytes is the largest piece that Write sends.
const pieceBytes = 64 << 10

// Buffer returns an empty buffer with room for n bytes, for Send. It blocks under the same conditions as Stream.Send.
func (w *SizedWriter) Buffer(n int) ([]byte, error) {
	c := w.s.call.conn
	c.mu.Lock()
	err := c.waitToSendLocked(w.s.call)
	c.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return takeBuffer(n), nil
}

// Send sends the next piece, in a buffer from Buffer. The engine takes ownership of b.
func (w *SizedWriter) Send(b []byte) error {
	if len(b) > w.left {
		return fmt.Errorf("%w: %d bytes too many", ErrSizeMismatch, len(b)-w.left)
	}
	if err := w.s.send(b, -1); err != nil {
		return err
	}
	w.left -= len(b)
	return nil
}

// Write sends a copy of p. It implements io.Writer.
func (w *SizedWriter) Write(p []byte) (int, error) {
	for n := 0; n < len(p); {
		b, err := w.Buffer(min(len(p)-n, pieceBytes))
		if err == nil {
			b = append(b, p[n:min(n+pieceBytes, len(p))]...)
			err = w.Send(b)
		}
		if err != nil {
			return n, err
		}
		n += len(b)
	}
	return len(p), nil
}

// sentPieceLocked removes the first buffer of the queue once it is fully consumed, and returns it
// to the pool.
func (call *Call) sentPieceLocked() {
	giveBuffer(call.queue[0])
	call.queue[0] = nil
	call.queue, call.queueOff = call.queue[1:], 0
}
