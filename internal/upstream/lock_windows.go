package upstream

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"golang.org/x/sys/windows"
)

// Lock fails while a member of upstream's etcd has its database open for writing. It keeps no lock, because Windows cannot
// rename a directory with an open file. For the same reason, a member that starts later makes the conversion fail.
func Lock(path string) (io.Closer, error) {
	var handle windows.Handle
	name, err := windows.UTF16PtrFromString(path)
	if err == nil {
		handle, err = windows.CreateFile(name, windows.GENERIC_READ, windows.FILE_SHARE_READ, nil, windows.OPEN_EXISTING, windows.FILE_ATTRIBUTE_NORMAL, 0)
	}
	switch {
	case errors.Is(err, windows.ERROR_SHARING_VIOLATION):
		return nil, fmt.Errorf("%s is in use by another process: is upstream's etcd still running? %w", path, err)
	case err != nil:
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return io.NopCloser(nil), windows.CloseHandle(handle)
}
