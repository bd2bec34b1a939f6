// Command etcd runs a member, or one of the two proxies.
package main

import (
	"os"
	"time"

	"etcd.alt/internal/signals"
	"etcd.alt/server"
)

func main() {
	// A program that has failed must exit although its stderr is blocked, so that a supervisor can restart it.
	stderr := &signals.Writer{To: os.Stderr, Grace: 2 * time.Second}
	if len(os.Args) > 1 && isProxy(os.Args[1]) {
		os.Exit(proxy(os.Args[1:], stderr))
	}
	os.Exit(server.Main(os.Args[1:], os.Environ(), os.Stdout, stderr))
}
