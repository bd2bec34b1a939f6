//go:build !linux

package ctl

import (
	"os"
	"syscall"
)

// passedSignals returns the signals that the command of a lock gets besides SIGINT and SIGTERM.
func passedSignals() []os.Signal { return []os.Signal{syscall.SIGHUP, syscall.SIGQUIT} }

// endWithParent returns nil. On this system a process is not signalled when its parent is killed.
func endWithParent() *syscall.SysProcAttr { return nil }

// orphans does nothing. On this system, the processes that a killed command leaves behind cannot be found.
type orphans struct{ exited chan os.Signal }

func adoptOrphans() *orphans { return &orphans{} }

func (*orphans) close()                    {}
func (*orphans) reap(int)                  {}
func (*orphans) spare(int)                 {}
func (*orphans) end(int, <-chan os.Signal) {}
