package socket

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"
)

// Patient returns a writer for nc that fails if the socket accepts no byte for the duration stall. The caller must then
// close nc. The writer sets the write deadline of nc. One goroutine at a time may use it.
//
// For a TLS connection that Gather refuses, the time limit applies to each record instead.
func Patient(nc net.Conn, stall time.Duration) io.Writer {
	if w, ok := Gather(nc, stall); ok {
		return w
	}
	if secure, ok := nc.(*tls.Conn); ok {
		return recordWriter{secure, stall}
	}
	return retrier{nc, nc, stall}
}

// attempts is how often a blocked write is tried within its time limit. It fails up to two attempts after that limit.
const attempts = 20

// retrier repeats blocked writes. Linux wakes a writer only when a third of the socket's buffer is free, which takes
// minutes with a slow reader. A new attempt succeeds as soon as there is any room.
type retrier struct {
	to    io.Writer
	conn  net.Conn // has the deadline for to
	stall time.Duration
}

// Write implements io.Writer.
func (r retrier) Write(b []byte) (written int, err error) {
	defer r.conn.SetWriteDeadline(time.Time{}) // an expired deadline would fail other writes, such as those of TLS itself
	progress := time.Now()
	for began := progress; ; began = time.Now() {
		if err := r.conn.SetWriteDeadline(began.Add(r.stall / attempts)); err != nil {
			return written, err
		}
		n, err := r.to.Write(b[written:])
		written += n
		switch {
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return written, err
		case n > 0:
			progress = time.Now()
		case began.Sub(progress) >= r.stall:
			return written, err
		}
	}
}

// recordBytes is the most data in one record of TLS.
const recordBytes = 16 << 10

// recordWriter has a time limit for each record, because a write of crypto/tls cannot be repeated after a timeout.
type recordWriter struct {
	conn  *tls.Conn
	stall time.Duration
}

// Write implements io.Writer.
func (w recordWriter) Write(b []byte) (written int, err error) {
	defer w.conn.SetWriteDeadline(time.Time{}) // see retrier.Write
	for record := range slices.Chunk(b, recordBytes) {
		if err := w.conn.SetWriteDeadline(time.Now().Add(w.stall)); err != nil {
			return written, err
		}
		n, err := w.conn.Write(record)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}
