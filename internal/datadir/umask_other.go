//go:build !unix

package datadir

// UnmaskOwner does nothing, because this system has no umask.
func UnmaskOwner() {}
