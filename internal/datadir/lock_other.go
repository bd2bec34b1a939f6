//go:build !linux

package datadir

import "errors"

// lockTransient returns errors.ErrUnsupported: this system has no locks of open file descriptions.
func lockTransient(string) (unlock func() error, err error) { return nil, errors.ErrUnsupported }
