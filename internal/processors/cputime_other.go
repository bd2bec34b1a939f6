//go:build !linux

package processors

import "time"

// cpuTime returns 0. Only Linux has the control groups for which Governor needs it.
func cpuTime() time.Duration { return 0 }
