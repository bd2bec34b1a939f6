package ctl

import (
	"os"
	"syscall"
)

// passedSignals returns the signals that the command of a lock gets besides SIGINT and SIGTERM.
func passedSignals() []os.Signal {
	return []os.Signal{syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2}
}

// endWithParent returns the attributes of a process that gets SIGTERM if this process is killed.
func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
