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
type orphans struct{}

func (*orphans) adopt()               {}
func (*orphans) end(<-chan os.Signal) {}
