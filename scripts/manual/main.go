// Command manual generates a man page and completions for three shells for each program. It derives both
// from the output of the programs, which it runs. It writes
//
//	share/man/man1/PROGRAM.1
//	share/bash-completion/completions/PROGRAM
//	share/zsh/site-functions/_PROGRAM
//	share/fish/vendor_completions.d/PROGRAM.fish
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// programs has the one-line description of each program, for the NAME section of its man page.
var programs = map[string]string{
	"etcd":    "distributed key-value store",
	"etcdctl": "command line for etcd clusters",
	"etcdutl": "command line for the files of etcd members",
}

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: manual PROGRAMS FOLDER")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "manual:", err)
		os.Exit(1)
	}
}

func run(from, to string) error {
	date, err := date()
	if err != nil {
		return err
	}
	for name, title := range programs {
		p := program{file: filepath.Join(from, name), name: name}
		text, err := p.page(title, date)
		if err != nil {
			return err
		}
		if err := write(filepath.Join(to, "share/man/man1", name+".1"), text); err != nil {
			return err
		}
		for shell, file := range map[string]string{
			"bash": "share/bash-completion/completions/" + name,
			"zsh":  "share/zsh/site-functions/_" + name,
			"fish": "share/fish/vendor_completions.d/" + name + ".fish",
		} {
			text, err := p.completion(shell)
			if err != nil {
				return err
			}
			if err := write(filepath.Join(to, file), text); err != nil {
				return err
			}
		}
	}
	return nil
}

// date returns the day of SOURCE_DATE_EPOCH, so that a commit always has the same pages.
func date() (string, error) {
	seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil {
		return "", fmt.Errorf("SOURCE_DATE_EPOCH must have the time of the commit in seconds: %w", err)
	}
	return time.Unix(seconds, 0).UTC().Format(time.DateOnly), nil
}

func write(file, text string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, []byte(text), 0o644)
}

// A program is a binary that is run to get its help and its completions.
type program struct{ file, name string }

func (p program) output(args ...string) (string, error) {
	out, err := exec.Command(p.file, args...).Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			err = fmt.Errorf("%w: %s", err, exit.Stderr)
		}
		return "", fmt.Errorf("%s %s: %w", p.name, strings.Join(args, " "), err)
	}
	return string(out), nil
}

// completion returns the script that completes the commands and flags of the program. etcd has no
// completion command, so its script is generated from the flags in its help text.
func (p program) completion(shell string) (string, error) {
	if p.name != "etcd" {
		return p.output("completion", shell)
	}
	help, err := p.output("--help")
	if err != nil {
		return "", err
	}
	return flagCompletion(shell, p.name, parse(help))
}
