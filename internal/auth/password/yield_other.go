//go:build !linux

package password

import (
	"runtime"

	"etcd.alt/internal/processors"
)

// share divides the number of processors to give the default of Options.Parallel.
const share = 4

// yields is empty, because yield keeps no state on these systems.
type yields struct{}

// yield lets other goroutines run first. It does not yield the CPU to other threads.
func (*yields) yield(*processors.Activity) { runtime.Gosched() }
