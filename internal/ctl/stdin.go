package ctl

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// errInterrupted is returned when a signal interrupts a read from stdin.
var errInterrupted = errors.New("interrupted")

// interruptible is a reader that returns errInterrupted when ctx ends. The underlying read continues in the background,
// but the process is about to exit.
type interruptible struct {
	ctx  context.Context
	from io.Reader
	// bytewise limits each read to one byte, so that a buffer takes nothing beyond the end of a line.
	bytewise bool
}

// Read implements io.Reader.
func (r *interruptible) Read(b []byte) (int, error) {
	if r.bytewise {
		b = b[:min(len(b), 1)]
	}
	type part struct {
		bytes []byte
		err   error
	}
	read := make(chan part, 1)
	go func() {
		own := make([]byte, len(b))
		n, err := r.from.Read(own)
		read <- part{own[:n], err}
	}()
	select {
	case p := <-read:
		return copy(b, p.bytes), p.err
	case <-r.ctx.Done():
		return 0, errInterrupted
	}
}

// defaultMaxRequest is the default size limit of a client's request.
const defaultMaxRequest = 2 << 20

// requestLimit returns the size limit of a request in bytes. It also limits reads from stdin.
func (t *tool) requestLimit() int {
	if n := t.global.maxRequestBytes; n > 0 {
		return n
	}
	return defaultMaxRequest
}

// readLine reads a line and strips the line ending. It fails if the line, including its ending, is longer than limit
// bytes. It returns an unterminated last line together with io.EOF.
func (t *tool) readLine(limit int) (string, error) {
	var line []byte
	for {
		part, err := t.stdin.ReadSlice('\n')
		line = append(line, part...)
		switch {
		case len(line) > limit:
			return "", fmt.Errorf("more than %d bytes on stdin", limit)
		case !errors.Is(err, bufio.ErrBufferFull):
			return strings.TrimRight(string(line), "\r\n"), err
		}
	}
}
