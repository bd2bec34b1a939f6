package main

import (
	"bytes"
	"io"
	"os"
	"time"
)

// writeTimeout limits the wait for a line of an error.
const writeTimeout = 2 * time.Second

// timedWriter lets a program that has failed exit although its stderr is blocked, so that a supervisor can restart it.
// It belongs to one goroutine.
type timedWriter struct {
	out     io.Writer
	blocked bool
}

// Write implements io.Writer. After writeTimeout, this call and all later ones return os.ErrDeadlineExceeded. The
// blocked write ends with the process.
func (w *timedWriter) Write(p []byte) (int, error) {
	if w.blocked {
		return 0, os.ErrDeadlineExceeded
	}
	var n int
	line, done := bytes.Clone(p), make(chan error, 1)
	go func() {
		var err error
		n, err = w.out.Write(line)
		done <- err
	}()
	select {
	case err := <-done:
		return n, err
	case <-time.After(writeTimeout):
		w.blocked = true
		return 0, os.ErrDeadlineExceeded
	}
}
