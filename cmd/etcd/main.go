// Command etcd runs a member, or one of the two proxies.
package main

import (
	"os"

	"etcd.alt/server"
)

func main() {
	stderr := &timedWriter{out: os.Stderr}
	if len(os.Args) > 1 && isProxy(os.Args[1]) {
		os.Exit(proxy(os.Args[1:], stderr))
	}
	os.Exit(server.Main(os.Args[1:], os.Environ(), os.Stdout, stderr))
}
