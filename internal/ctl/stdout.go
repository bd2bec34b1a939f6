package ctl

import (
	"bytes"
	"context"
	"io"
	"os"
	"sync/atomic"
	"time"
)

// outputGrace is how long a write may still take after a signal.
const outputGrace = time.Second

// abandonable is a writer that returns errInterrupted if it is blocked after ctx has ended. So a signal ends the process
// although a pipe is full. The underlying write continues in the background, but the process is about to exit.
type abandonable struct {
	ctx context.Context
	to  io.Writer

	abandoned atomic.Bool // further writes fail at once
}

// Write implements io.Writer.
func (w *abandonable) Write(b []byte) (int, error) {
	if w.abandoned.Load() {
		return 0, errInterrupted
	}
	var n int
	own, written := bytes.Clone(b), make(chan error, 1)
	go func() {
		var err error
		n, err = w.to.Write(own)
		written <- err
	}()
	select {
	case err := <-written:
		return n, err
	case <-w.ctx.Done():
	}
	select {
	case err := <-written:
		return n, err
	case <-time.After(outputGrace):
		w.abandoned.Store(true)
		return 0, errInterrupted
	}
}

// isPipe reports whether w is a pipe or a socket, which blocks if its reader does not read.
func isPipe(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0
}
