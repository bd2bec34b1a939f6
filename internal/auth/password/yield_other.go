//go:build !linux

package password

import "runtime"

// One in share processors may compute hashes at the same time.
const share = 4

// yields yields the processor after each round of a hash.
type yields struct{}

// yield lets other goroutines run first. Other threads do not.
func (*yields) yield(*activity) { runtime.Gosched() }
