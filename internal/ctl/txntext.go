package ctl

import (
	"errors"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"etcd.alt/client"
)

// blanks separate the words of a line. Other white space, such as U+00A0 or U+3000, is part of a word. Otherwise the delete
// of a key with such a character would be the delete of a range.
const blanks = " \t\r\n\f"

// parseCompare parses a comparison: target("key") op "value". Key and value may be quoted as in
// Go, or with single quotes.
func parseCompare(line string) (client.Cmp, error) {
	var none client.Cmp
	malformed := badInput("malformed comparison: %s", line)
	target, rest, ok := strings.Cut(line, "(")
	target = strings.TrimSpace(target)
	if !ok || target == "" {
		return none, malformed
	}
	key, rest, ok := operand(rest, ")")
	if !ok {
		return none, malformed
	}
	rest, ok = strings.CutPrefix(rest, ")")
	if !ok {
		return none, malformed
	}
	op, rest, ok := operator(strings.TrimLeftFunc(rest, unicode.IsSpace))
	if !ok {
		return none, malformed
	}
	value, rest, ok := operand(rest, "")
	if !ok || rest != "" {
		return none, malformed
	}
	base := 10
	var of client.Cmp
	switch target {
	case "val", "value":
		return client.Compare(client.Value(key), op, value), nil
	case "ver", "version":
		of = client.Version(key)
	case "c", "create":
		of = client.CreateRevision(key)
	case "m", "mod":
		of = client.ModRevision(key)
	case "lease":
		of, base = client.LeaseValue(key), 16
	default:
		return none, badInput("malformed comparison: %s (unknown target %s)", line, target)
	}
	n, err := strconv.ParseInt(value, base, 64)
	if err != nil {
		return none, badInput("invalid txn compare request: %s", line)
	}
	return client.Compare(of, op, n), nil
}

// operand parses the key or value at the start of s. An unquoted operand extends to the delimiter end, or to the
// end of s if that delimiter is "". It must not be empty, contain white space, or begin with "=", which is the rest of a
// mistaken "==".
func operand(s, end string) (value, rest string, ok bool) {
	s = strings.Trim(s, blanks)
	switch first := s[:min(len(s), 1)]; first {
	case `"`:
		value, rest, ok = cutQuoted(s)
		return value, strings.TrimSpace(rest), ok
	case "'", "`":
		value, rest, ok = strings.Cut(s[1:], first)
		return value, strings.TrimSpace(rest), ok
	case "=":
		return "", "", false
	}
	n := len(s)
	if end != "" {
		n = strings.Index(s, end)
	}
	if n < 0 {
		return "", "", false
	}
	value = strings.Trim(s[:n], blanks)
	return value, s[n:], value != "" && !strings.ContainsFunc(value, unicode.IsSpace)
}

// cutQuoted parses the text in double quotes at the start of s, which may have the escapes of Go. Unlike
// strconv.Unquote, it keeps bytes that are not UTF-8.
func cutQuoted(s string) (text, rest string, ok bool) {
	var b []byte
	for rest = s[1:]; rest != "" && rest[0] != '\n'; {
		switch rest[0] {
		case '"':
			return string(b), rest[1:], true
		case '\\':
			r, multibyte, tail, err := strconv.UnquoteChar(rest, '"')
			if err != nil {
				return "", "", false
			}
			if rest = tail; multibyte {
				b = utf8.AppendRune(b, r)
			} else {
				b = append(b, byte(r))
			}
		default:
			b, rest = append(b, rest[0]), rest[1:]
		}
	}
	return "", "", false
}

func operator(s string) (op, rest string, ok bool) {
	for _, op := range []string{"!=", "=", "<", ">"} {
		if rest, ok := strings.CutPrefix(s, op); ok {
			return op, rest, true
		}
	}
	return "", "", false
}

// splitArguments splits a line at blanks. Text in double quotes may contain Go escapes; text in single quotes
// is literal. A quote inside an unquoted word is an ordinary character, as in {"a":1}.
func splitArguments(line string) ([]string, error) {
	var args []string
	for line = strings.TrimLeft(line, blanks); line != ""; line = strings.TrimLeft(line, blanks) {
		var arg strings.Builder
		for line != "" && strings.IndexByte(blanks, line[0]) < 0 {
			part, rest, err := nextPart(line)
			if err != nil {
				return nil, err
			}
			arg.WriteString(part)
			line = rest
		}
		args = append(args, arg.String())
	}
	return args, nil
}

// nextPart returns the next quoted part, or the text up to a blank.
func nextPart(s string) (part, rest string, err error) {
	switch s[0] {
	case '"':
		part, rest, ok := cutQuoted(s)
		if !ok {
			return "", "", errors.New("a double quote is not closed, or what it quotes is malformed")
		}
		return part, rest, nil
	case '\'':
		part, rest, ok := strings.Cut(s[1:], "'")
		if !ok {
			return "", "", errors.New("a single quote is not closed")
		}
		return part, rest, nil
	}
	n := strings.IndexAny(s, blanks)
	if n < 0 {
		n = len(s)
	}
	return s[:n], s[n:], nil
}
