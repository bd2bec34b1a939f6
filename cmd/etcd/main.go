// Command etcd runs a member, or one of the two proxies.
package main

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"etcd.alt/internal/signals"
	"etcd.alt/server"
)

func main() {
	signal.Ignore(syscall.SIGPIPE) // otherwise a log line ends the process if the reader of stderr or stdout has gone
	// A program that has failed must exit although its stderr is blocked, so that a supervisor can restart it.
	stderr := &signals.Writer{To: os.Stderr, Grace: 2 * time.Second}
	if len(os.Args) > 1 && isProxy(os.Args[1]) {
		os.Exit(proxy(os.Args[1:], stderr))
	}
	os.Exit(server.Main(os.Args[1:], os.Environ(), os.Stdout, stderr))
}
