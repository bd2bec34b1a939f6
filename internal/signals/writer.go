package signals

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"
	"time"
)

// ErrBlocked is the error of a Writer that has given up.
var ErrBlocked = errors.New("the output is blocked")

// Writer lets a program exit although its output is blocked, for example by a full pipe. It is safe for concurrent use if To is.
type Writer struct {
	To io.Writer
	// Stopping is closed when the program begins to exit. Until then a write has no limit. Nil means that the program is exiting already.
	Stopping <-chan struct{}
	// Grace is how long a write may take from then on.
	Grace time.Duration

	blocked atomic.Bool
}

// Write implements io.Writer. After Grace, this call and all later ones return ErrBlocked. The blocked write ends with the process.
func (w *Writer) Write(b []byte) (int, error) {
	if w.blocked.Load() {
		return 0, ErrBlocked
	}
	var n int
	own, written := bytes.Clone(b), make(chan error, 1)
	go func() {
		var err error
		n, err = w.To.Write(own)
		written <- err
	}()
	if w.Stopping != nil {
		select {
		case err := <-written:
			return n, err
		case <-w.Stopping:
		}
	}
	select {
	case err := <-written:
		return n, err
	case <-time.After(w.Grace):
		w.blocked.Store(true)
		return 0, ErrBlocked
	}
}
