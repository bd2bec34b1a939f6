package main

import (
	"fmt"
	"regexp"
	"strings"
)

// page returns the manual page of a program, in the language of man(7): the help of the program, and then
// that of each command.
func (p program) page(title, date string) (string, error) {
	version, err := p.version()
	if err != nil {
		return "", err
	}
	help, err := p.output("--help")
	if err != nil {
		return "", err
	}
	blocks := parse(help)
	w := &strings.Builder{}
	fmt.Fprintf(w, ".TH %s 1 %s \"%s %s\" \"User Commands\"\n", strings.ToUpper(p.name), date, p.name, version)
	fmt.Fprintf(w, ".SH NAME\n%s \\- %s\n", p.name, title)
	if blocks[0].kind != heading {
		w.WriteString(".SH DESCRIPTION\n")
	}
	format(w, ".SH", blocks)
	if p.name == "etcdctl" {
		options, err := p.output("options")
		if err != nil {
			return "", err
		}
		format(w, ".SH", parse(options))
	}
	commands, err := p.commands(nil, blocks)
	if err != nil {
		return "", err
	}
	if len(commands) > 0 {
		w.WriteString(".SH COMMANDS IN DETAIL\n")
	}
	for _, c := range commands {
		fmt.Fprintf(w, ".SS %s %s\n", p.name, c.name)
		format(w, ".PP", c.help)
	}
	w.WriteString(".SH SEE ALSO\n")
	var others []string
	for _, name := range []string{"etcd", "etcdctl", "etcdutl"} {
		if name != p.name {
			others = append(others, fmt.Sprintf(".BR %s (1)", name))
		}
	}
	w.WriteString(strings.Join(others, ",\n") + "\n")
	return w.String(), nil
}

var versionLine = regexp.MustCompile(`(?i) version: (\S+)`)

func (p program) version() (string, error) {
	command := "version"
	if p.name == "etcd" {
		command = "--version"
	}
	out, err := p.output(command)
	if err != nil {
		return "", err
	}
	match := versionLine.FindStringSubmatch(out)
	if match == nil {
		return "", fmt.Errorf("%s %s prints no version: %q", p.name, command, out)
	}
	return match[1], nil
}

type command struct {
	name string
	help []block
}

// commands returns the commands that a help text lists, recursively. A command with subcommands is
// replaced by them.
func (p program) commands(parent []string, help []block) ([]command, error) {
	list := section(help, "Commands", "Available Commands")
	if p.name == "etcd" && parent == nil {
		list = []block{{term: "gateway start"}, {term: "grpc-proxy start"}}
	}
	var all []command
	for _, b := range list {
		words := append(parent[:len(parent):len(parent)], strings.Fields(b.term)...)
		if words[0] == "help" || words[0] == "completion" {
			continue
		}
		text, err := p.output(append(words, "--help")...)
		if err != nil {
			return nil, err
		}
		blocks := parse(text)
		below, err := p.commands(words, blocks)
		if err != nil {
			return nil, err
		}
		if len(below) == 0 {
			all = append(all, command{strings.Join(words, " "), blocks})
		}
		all = append(all, below...)
	}
	return all, nil
}

// pointer matches lines that refer to another help text. They are omitted, because the man page includes
// that text.
var pointer = regexp.MustCompile(`^(More about a command|Options of all commands|Use "\w+ \[command\] --help")`)

// format writes blocks in man(7) format. level is the macro for headings: ".SH" or ".PP".
func format(w *strings.Builder, level string, blocks []block) {
	before := heading
	for i, b := range blocks {
		switch b.kind {
		case heading:
			if b.text == "Global Flags" && level == ".PP" {
				return
			}
			if level == ".SH" {
				fmt.Fprintf(w, ".SH %s\n", strings.ToUpper(escape(b.text)))
			} else if !emptySection(blocks[i+1:]) {
				fmt.Fprintf(w, ".PP\n%s:\n", escape(b.text))
			}
		case paragraph:
			if pointer.MatchString(b.text) {
				continue
			}
			if before != heading {
				w.WriteString(".PP\n")
			}
			fmt.Fprintln(w, escape(b.text))
		case item:
			if !b.isHelpFlag() {
				fmt.Fprintf(w, ".TP\n\\fB%s\\fR\n%s\n", escape(b.term), escape(b.text))
			}
		case verbatim:
			if before != verbatim {
				w.WriteString(".PP\n.nf\n")
			}
			fmt.Fprintln(w, strings.TrimRight("    "+escape(b.text), " "))
			if i+1 == len(blocks) || blocks[i+1].kind != verbatim {
				w.WriteString(".fi\n")
			}
		}
		before = b.kind
	}
}

// emptySection reports whether a section that begins with blocks has nothing but --help.
func emptySection(blocks []block) bool {
	for _, b := range blocks {
		if b.kind == heading || b.kind == paragraph && pointer.MatchString(b.text) {
			return true
		}
		if !b.isHelpFlag() {
			return false
		}
	}
	return true
}

var special = strings.NewReplacer(`\`, `\e`, `-`, `\-`)

// escape returns text escaped so that man(7) prints it literally.
func escape(text string) string {
	text = special.Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		return `\&` + text
	}
	return text
}
