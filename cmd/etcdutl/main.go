// Command etcdutl is the command line for the files of members and for snapshots.
package main

import (
	"os"

	"go.uber.org/zap"

	"etcd.alt/internal/memory"
	"etcd.alt/internal/utl"
)

func main() {
	limiter := memory.StartLimiter(zap.NewNop())
	status := utl.Main(os.Args[1:], os.Stdout, os.Stderr)
	limiter.Stop()
	os.Exit(status)
}
