//go:build !unix

package datadir

// lockDirectory takes no lock: this system has none for directories.
func lockDirectory(string) (unlock func(), ok bool) { return func() {}, true }
