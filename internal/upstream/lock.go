package upstream

import "errors"

// ErrLocked is returned by Lock if another process has locked the database.
var ErrLocked = errors.New("in use by another process")
