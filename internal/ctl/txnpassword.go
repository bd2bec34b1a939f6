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
	line := t.peekLine(maxPassword + len("\r\n"))
	if len(line) > maxPassword {
		return nil
	}
	line = strings.TrimSpace(line)
	if _, err := parseCompare(line); err == nil || line == "" {
		return nil
	}
	// A cluster without authentication accepts any password. A mistyped comparison would then be lost without an error.
	if attemptedTxn.MatchString(line) {
		return badInput("malformed comparison in the first line; if that line is the password, send it after the transaction")
	}
	_, _, err := t.credentials()
	return err
}

// checkEmptyPassword refuses a transaction that an empty password before it has shifted by one part. Its operations would
// never run, and a cluster without authentication would report a success.
func (t *tool) checkEmptyPassword(text *txnText) error {
	if !t.global.lacksPassword() || len(text.compares)+len(text.success) > 0 || len(text.failure) == 0 {
		return nil
	}
	_, password, err := t.credentials()
	if err == nil && password == "" {
		return badInput("the password for --user is empty")
	}
	return err
}

// hidePassword returns err, the error for a line of a transaction. While the password is missing, it returns an error without
// the text of that line, unless the line resembles a comparison or an operation.
func (t *tool) hidePassword(line string, err error) error {
	if t.global.lacksPassword() && !attemptedTxn.MatchString(line) {
		return badInput("invalid txn request; if the last line is the password, an empty line is missing before it")
	}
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
var attemptedTxn = regexp.MustCompile(strings.Join([]string{
	`^(val|value|ver|version|c|create|m|mod|lease)\s*["(\[]`,
	`^(val|value|ver|version|create|mod|lease|put|get|del)\s`,
	`^\w+\s*\(("|.*\)\s*!?[=<>~"])`,
	`\b(val|value|ver|version|create|mod|lease)\(`,
	`\(".*"\)\s*[=!<>~]`,
	`\s[=!<>~]+\s`,
}, "|"))
