package server

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// origin is the place where a setting was given.
type origin struct {
	place  string // a flag, a variable, or a file with line and key
	inFile bool
}

// with returns the setting and its value as they were given.
func (o origin) with(value string) string {
	const most = 200
	cut := ""
	if len(value) > most {
		value, cut = strings.ToValidUTF8(value[:most], ""), "..."
	}
	if value == "" || strings.ContainsFunc(value, unicode.IsControl) {
		value = strconv.Quote(value)
	}
	if o.inFile {
		return o.place + ": " + value + cut
	}
	return o.place + "=" + value + cut
}

// A problem is one mistake in a configuration.
type problem struct {
	about []string // ids of the settings
	text  string
	// unsupported is set if the value can be read, but needs a feature that this version
	// does not have.
	unsupported bool
}

// problems implements error. Its method err returns nil for an empty list.
type problems []problem

// Error returns all problems in one line.
func (p problems) Error() string { return strings.Join(p.lines(), "; ") }

func (p problems) lines() []string {
	lines := make([]string, len(p))
	for i, one := range p {
		lines[i] = one.text
	}
	return lines
}

// err returns nil if there are no problems.
func (p problems) err() error {
	if len(p) == 0 {
		return nil
	}
	return p
}

// concern reports whether one of the settings has a problem.
func (p problems) concern(ids ...string) bool {
	for _, one := range p {
		for _, about := range one.about {
			if slices.Contains(ids, about) {
				return true
			}
		}
	}
	return false
}
