//go:build unix

package datadir

import "syscall"

// UnmaskOwner removes the owner's permissions from the umask of the process. With a umask such as 177, new directories would be unusable.
// A program calls it at its start, before other goroutines create files.
func UnmaskOwner() { syscall.Umask(syscall.Umask(0o077) & 0o077) }
