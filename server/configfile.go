package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

const (
	// maxConfigFile bounds the bytes of a configuration file.
	maxConfigFile = 1 << 20
	// maxConfigKeys bounds the keys of a configuration file, including those repeated through YAML aliases.
	maxConfigKeys = 10_000
	// secretSection begins the keys of the section that has a password.
	secretSection = "discovery-config.client.auth."
)

// configFile is a configuration file, YAML or JSON, while it is read.
type configFile struct {
	*intake
	path string
	rows map[string]int  // rows of the table by their keys
	has  map[string]bool // the paths of the sections that contain these keys
	seen map[string]int  // the lines of the keys that were read
	// sections has the key of each section that was read. Unlike seen, it includes merged mappings.
	sections map[string]*yaml.Node
	keys     int
}

// readFile applies the settings of a configuration file.
func (in *intake) readFile(path string) {
	f := &configFile{intake: in, path: path, rows: map[string]int{}, has: map[string]bool{}, seen: map[string]int{}, sections: map[string]*yaml.Node{}}
	for i, s := range in.table {
		key := s.key()
		if key == "" {
			continue
		}
		f.rows[key] = i
		for i := range key {
			if key[i] == '.' {
				f.has[key[:i]] = true
			}
		}
	}
	if err := f.read(); err != nil {
		in.problems = append(in.problems, problem{text: fmt.Sprintf("--config-file %s: %v", path, err)})
	}
}

func (f *configFile) read() error {
	opened, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer opened.Close()
	data, err := io.ReadAll(io.LimitReader(opened, maxConfigFile+1))
	if err != nil {
		return err
	}
	if len(data) > maxConfigFile {
		return fmt.Errorf("the file is larger than %d bytes", maxConfigFile)
	}
	if err := checkEncoding(data); err != nil {
		return err
	}
	documents := yaml.NewDecoder(bytes.NewReader(joinSurrogates(data)))
	var document yaml.Node
	err = documents.Decode(&document)
	if err != nil && !errors.Is(err, io.EOF) {
		return explain(data, err)
	}
	switch empty, more := err != nil || isNull(document.Content[0]), err == nil && hasContent(documents); {
	case empty && more: // the member would start without its data directory and without TLS
		return errors.New(`the first YAML document is empty, and only that one is read; remove the lines "---" before the settings`)
	case empty:
		f.warnings = append(f.warnings, fmt.Sprintf("%s has no settings: all are at their default", f.path))
		return nil
	case more:
		f.warnings = append(f.warnings, fmt.Sprintf("%s has more than one document; only the first one is read", f.path))
	}
	return f.section("", &document)
}

// hasContent reports whether any of the remaining documents is invalid or not empty.
func hasContent(documents *yaml.Decoder) bool {
	for {
		var next yaml.Node
		if err := documents.Decode(&next); err != nil {
			return !errors.Is(err, io.EOF)
		}
		if !isNull(next.Content[0]) {
			return true
		}
	}
}

// section reads the settings of a mapping. Their keys begin with prefix.
func (f *configFile) section(prefix string, n *yaml.Node) error {
	switch n.Kind {
	case yaml.DocumentNode:
		return f.section(prefix, n.Content[0])
	case yaml.AliasNode:
		return f.section(prefix, n.Alias)
	case yaml.MappingNode:
	default:
		if isNull(n) {
			return nil
		}
		return fmt.Errorf("line %d: expected keys with values, %q", n.Line, "key: value")
	}
	if f.keys += len(n.Content) / 2; f.keys > maxConfigKeys {
		return fmt.Errorf("line %d: there are more than %d keys", n.Line, maxConfigKeys)
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Tag == "!!merge" {
			if err := f.merge(prefix, n.Content[i+1]); err != nil {
				return err
			}
		}
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Tag == "!!merge" {
			continue
		}
		if err := f.key(prefix+strings.ToLower(strings.TrimSpace(key.Value)), key, value); err != nil {
			return err
		}
	}
	return nil
}

// merge applies the settings of the mappings that the merge key "<<" refers to. Its sibling
// keys override them.
func (f *configFile) merge(prefix string, value *yaml.Node) error {
	defer clear(f.seen)
	if value.Kind != yaml.SequenceNode {
		return f.section(prefix, value)
	}
	for _, one := range slices.Backward(value.Content) { // earlier mappings override later ones
		clear(f.seen)
		if err := f.section(prefix, one); err != nil {
			return err
		}
	}
	return nil
}

// key reads one key, which is a setting, a section or unknown.
func (f *configFile) key(path string, key, value *yaml.Node) error {
	if f.has[path] {
		f.noteSection(path, key)
		return f.section(path+".", value)
	}
	row, ok := f.rows[path]
	if !ok {
		if strings.HasPrefix(path, secretSection) { // without a space or quotes, a password becomes a key
			path = secretSection + "..."
		}
		f.warnings = append(f.warnings, fmt.Sprintf("unrecognized key %q in %s, line %d", path, f.path, key.Line))
		return nil
	}
	if before := f.seen[path]; before > 0 {
		f.warnings = append(f.warnings, fmt.Sprintf("key %q is in %s twice, in lines %d and %d; the last one counts", path, f.path, before, key.Line))
	}
	f.seen[path] = key.Line
	o := origin{place: fmt.Sprintf("%s, line %d: %s", f.path, key.Line, path), inFile: true}
	if isOnlyAnchorOrTag(value) { // its name may be a password
		f.warnings = append(f.warnings, o.place+" has no value: text that begins with & or ! needs quotes")
	}
	f.reset(row) // an earlier value does not count
	value = resolved(value)
	text, err := f.text(row, value)
	switch {
	case err != nil:
		f.problems = append(f.problems, problem{about: []string{f.table[row].id()}, text: o.place + ": " + err.Error()})
	case !isNull(value) && f.take(row, o, text):
		f.checkUnit(row, o, text)
		f.keepItems(row, value)
	}
	return nil
}

// noteSection warns of a section that is given twice. Upstream reads only one of the two. Both count here,
// so that no TLS setting is turned off unnoticed.
func (f *configFile) noteSection(path string, key *yaml.Node) {
	if before := f.sections[path]; before != nil && before != key {
		f.warnings = append(f.warnings, fmt.Sprintf("section %q is in %s twice, in lines %d and %d; the keys of both count", path, f.path, before.Line, key.Line))
	}
	f.sections[path] = key
}

// keepItems makes each item of a YAML list of common names one name, even if it has a comma, as in "Example, Inc.".
func (f *configFile) keepItems(row int, n *yaml.Node) {
	names, ok := f.table[row].value.(*list)
	if !ok || n.Kind != yaml.SequenceNode || !strings.HasSuffix(f.table[row].fileKey, ".allowed-cn") {
		return
	}
	*names = nil
	for _, item := range n.Content {
		*names = append(*names, strings.TrimSpace(scalar(item)))
	}
}

// checkUnit warns of a duration without a unit that comes to less than a millisecond. Such a number
// counts nanoseconds, which is probably not intended.
func (f *configFile) checkUnit(row int, o origin, text string) {
	d, ok := f.table[row].value.(*duration)
	if _, err := parseWhole(text); ok && err == nil && *d > 0 && time.Duration(*d) < time.Millisecond {
		f.warnings = append(f.warnings, fmt.Sprintf("%s means %s: a number without a unit counts nanoseconds", o.with(text), d))
	}
}

// text returns a value in the form of a flag's value.
func (f *configFile) text(row int, n *yaml.Node) (string, error) {
	if n.Kind == yaml.ScalarNode {
		return n.Value, nil
	}
	if _, object := f.table[row].value.(*jsonObject); object && n.Kind == yaml.MappingNode {
		var fields map[string]any
		if err := n.Decode(&fields); err != nil {
			return "", errors.New("expected a JSON object")
		}
		object, err := json.Marshal(fields)
		return string(object), err
	}
	if _, several := f.table[row].value.(plural); !several {
		return "", errors.New("expected one value, not a list or a section")
	}
	_, pairs := f.table[row].value.(*featureGates)
	var parts []string
	for i := 0; i < len(n.Content); i++ {
		part := resolved(n.Content[i])
		switch {
		case part.Kind != yaml.ScalarNode:
			return "", errors.New("expected a list of single values")
		case n.Kind == yaml.SequenceNode:
			parts = append(parts, scalar(part))
		case pairs && resolved(n.Content[i+1]).Kind == yaml.ScalarNode:
			parts = append(parts, part.Value+"="+scalar(n.Content[i+1]))
			i++
		default:
			return "", errors.New("expected a list, not a section")
		}
	}
	return strings.Join(parts, ","), nil
}

// resolved returns the node that an alias refers to, and any other node itself.
func resolved(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// scalar returns the text of a single value. Null has no text.
func scalar(n *yaml.Node) string {
	if n = resolved(n); isNull(n) {
		return ""
	}
	return n.Value
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// isOnlyAnchorOrTag reports whether a node has an anchor or a user's tag, but no text.
func isOnlyAnchorOrTag(n *yaml.Node) bool {
	empty := n.Kind == yaml.ScalarNode && n.Value == "" && n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) == 0
	return empty && (n.Anchor != "" || !strings.HasPrefix(n.Tag, "!!"))
}

// explain returns the error for a file that the YAML library rejects. It names an indenting
// tab or a no-break space if there is one, and else the library's error with its line.
func explain(data []byte, err error) error {
	line, isJSON := 0, strings.HasPrefix(strings.TrimLeft(string(data), "\ufeff \t\r\n"), "{")
	for text := range strings.Lines(string(data)) {
		line++
		if !isJSON && strings.HasPrefix(strings.TrimLeft(text, " "), "\t") && strings.TrimSpace(text) != "" {
			return fmt.Errorf("line %d is indented with a tab; YAML needs spaces", line)
		}
		if strings.ContainsRune(text, '\u00a0') {
			return fmt.Errorf("line %d has a no-break space (U+00A0), which looks like a space", line)
		}
	}
	at, ok := errors.AsType[*yaml.LoadError](err)
	switch {
	case !ok:
		return fmt.Errorf("neither YAML nor JSON: %w", err)
	case strings.HasPrefix(at.Message, "unknown anchor"): // the name in the message may be a password
		return fmt.Errorf("line %d: unknown anchor; text that begins with * needs quotes", at.Mark.Line)
	case strings.Contains(at.Message, "incompatible YAML document"):
		return fmt.Errorf("line %d: only YAML 1.1 can be named; remove the directive %%YAML", max(at.Mark.Line, 1))
	case at.Mark.Line == 0:
		return fmt.Errorf("neither YAML nor JSON: %s", at.Message)
	case at.ContextMark.Line != 0 && at.ContextMark.Line != at.Mark.Line: // such as a quote that is never closed
		return fmt.Errorf("neither YAML nor JSON: line %d: %s, %s from line %d", at.Mark.Line, at.Message, at.ContextMsg, at.ContextMark.Line)
	}
	return fmt.Errorf("neither YAML nor JSON: line %d: %s", at.Mark.Line, at.Message)
}

// checkEncoding returns an error with the first line that is not UTF-8. UTF-16 with a byte order
// mark is accepted, because the YAML library decodes it.
func checkEncoding(data []byte) error {
	if bytes.HasPrefix(data, []byte{0xff, 0xfe}) || bytes.HasPrefix(data, []byte{0xfe, 0xff}) || utf8.Valid(data) {
		return nil
	}
	line := 1
	for len(data) > 0 {
		r, size := utf8.DecodeRune(data)
		if r == utf8.RuneError && size == 1 {
			break
		}
		if r == '\n' {
			line++
		}
		data = data[size:]
	}
	return fmt.Errorf("line %d: the text is not valid UTF-8; save the file as UTF-8", line)
}

// joinSurrogates replaces each escaped surrogate pair in a JSON file with the character it encodes,
// because YAML does not support such pairs.
func joinSurrogates(data []byte) []byte {
	if !bytes.Contains(data, []byte(`\u`)) || !json.Valid(bytes.TrimPrefix(data, []byte("\ufeff"))) {
		return data
	}
	const escape = len(`\uXXXX`)
	joined := make([]byte, 0, len(data))
	for len(data) > 0 {
		n := 1
		if data[0] == '\\' { // the JSON is valid, so another byte follows
			n = 2
			if r := utf16.DecodeRune(escaped(data), escaped(data[min(escape, len(data)):])); r != utf8.RuneError {
				joined, data = utf8.AppendRune(joined, r), data[2*escape:]
				continue
			}
		}
		joined, data = append(joined, data[:n]...), data[n:]
	}
	return joined
}

// escaped returns the code unit of the escape \uXXXX at the beginning of data, or 0.
func escaped(data []byte) rune {
	if len(data) < 6 || data[0] != '\\' || data[1] != 'u' {
		return 0
	}
	unit, err := strconv.ParseUint(string(data[2:6]), 16, 16)
	if err != nil {
		return 0
	}
	return rune(unit)
}
