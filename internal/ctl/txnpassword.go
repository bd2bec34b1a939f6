package ctl

import (
	"regexp"
	"strings"
)

// readLeadingPassword reads a missing password if a pipe or file has it before the transaction, as upstream expects. Scripts for
// the first release have it after the transaction, where credentials finds it later.
func (t *tool) readLeadingPassword() error {
	if !t.global.lacksPassword() || t.onTerminal() {
		return nil
	}
	if line := t.peekLine(maxPassword + len("\r\n")); len(line) > maxPassword || beginsTxn(line) {
		return nil
	}
	_, _, err := t.credentials()
	return err
}

// peekLine returns the next line of stdin without its end, or its first limit bytes. It consumes nothing, and waits for no byte
// after the line.
func (t *tool) peekLine(limit int) string {
	for n := 1; ; n++ {
		b, err := t.stdin.Peek(n) // the next read reports the error
		if err != nil || b[n-1] == '\n' || n == limit {
			return strings.TrimSuffix(strings.TrimSuffix(string(b), "\n"), "\r")
		}
	}
}

// attemptedTxn matches a comparison, also with a typing error, and an operation without the empty line before it.
var attemptedTxn = regexp.MustCompile(`\("|\)\s*[=!<>~]|\s[=!<>~]+\s|^(put|get|del)\s`)

// beginsTxn reports whether the first line of stdin is meant as a part of a transaction. In doubt it returns true. A cluster
// without authentication accepts any password, so a comparison that is taken for one would be lost without an error.
func beginsTxn(line string) bool {
	line = strings.TrimSpace(line)
	_, err := parseCompare(line)
	return line == "" || err == nil || attemptedTxn.MatchString(line)
}
