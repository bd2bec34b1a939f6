package ctl

import (
	"fmt"
	"io"
	"os"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"

	"etcd.alt/internal/signals"
)

// screen writes text to a terminal. It escapes control characters other than newline and tab, so that untrusted keys,
// values and names cannot control the terminal. Output to files and pipes is not escaped, because programs read it.
type screen struct {
	file   *os.File
	colour bool

	mu   sync.Mutex
	part []byte // an incomplete UTF-8 sequence from the end of the last Write
}

// screenOf returns a screen for w, or nil if w is not a terminal. It uses colours unless NO_COLOR is set or
// TERM is "dumb".
func (t *tool) screenOf(w io.Writer) *screen {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return nil
	}
	return &screen{file: f, colour: t.environment("NO_COLOR") == "" && t.environment("TERM") != "dumb"}
}

// Write writes b with escaped control characters.
func (s *screen) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	text := append(s.part, b...)
	s.part = nil
	safe := make([]byte, 0, len(text))
	for len(text) > 0 {
		if !utf8.FullRune(text) {
			s.part = append([]byte(nil), text...)
			break
		}
		r, n := utf8.DecodeRune(text)
		safe = appendSafe(safe, r, text[:n])
		text = text[n:]
	}
	if _, err := s.file.Write(safe); err != nil {
		return 0, err
	}
	return len(b), nil
}

// appendSafe appends the character r, escaped if it is unsafe for a terminal. raw has its original bytes.
func appendSafe(to []byte, r rune, raw []byte) []byte {
	switch {
	case r == '\n' || r == '\t':
		return append(to, raw...)
	case r == utf8.RuneError && len(raw) == 1, r < utf8.RuneSelf && unicode.IsControl(r):
		return fmt.Appendf(to, `\x%02x`, raw[0])
	case unicode.IsControl(r), turnsText(r):
		return fmt.Appendf(to, `\u%04x`, r)
	}
	return append(to, raw...)
}

// turnsText reports whether a character changes the direction of the text around it.
func turnsText(r rune) bool { return r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069 }

// printable returns text on one line, with escaped control characters.
func printable(text string) string {
	var safe []byte
	for len(text) > 0 {
		r, n := utf8.DecodeRuneInString(text)
		if r == '\n' || r == '\t' {
			safe = fmt.Appendf(safe, `\x%02x`, r)
		} else {
			safe = appendSafe(safe, r, []byte(text[:n]))
		}
		text = text[n:]
	}
	return string(safe)
}

// flush writes the incomplete character at the end of the output, if there is one.
func (s *screen) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.part {
		fmt.Fprintf(s.file, `\x%02x`, b)
	}
	s.part = nil
}

// control writes this program's own control sequences, without escaping them.
func (s *screen) control(sequence string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	io.WriteString(s.file, sequence)
}

// The colours of a terminal.
const (
	red    = "\033[31m"
	green  = "\033[32m"
	yellow = "\033[33m"
	bold   = "\033[1m"
	plain  = "\033[0m"
)

// paint writes text to w, in a colour if w is a terminal that has colours.
func paint(w io.Writer, colour, text string) {
	s, ok := w.(*screen)
	if ok = ok && s.colour; ok {
		s.control(colour)
	}
	io.WriteString(w, text)
	if ok {
		s.control(plain)
	}
}

// behind returns the writer for a child process: the terminal or the pipe itself.
func behind(w io.Writer) io.Writer {
	switch w := w.(type) {
	case *screen:
		return w.file
	case *signals.Writer:
		return w.To
	}
	return w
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
