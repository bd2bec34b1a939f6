//go:build !unix

package upstream

import (
	"io"
	"os"
)

// Lock only opens the database of a member. It takes no lock on this system.
func Lock(path string) (io.Closer, error) { return os.Open(path) }
