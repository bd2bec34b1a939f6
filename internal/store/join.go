package store

import (
	"errors"
	"slices"
)

// Join is errors.Join for an error and the results of closing. A store or a log that has failed returns the same error
// again from Close, so Join drops each error that an earlier one wraps. A single remaining error is returned as it is,
// so that a later Join recognises it.
func Join(errs ...error) error {
	var distinct []error
	for _, err := range errs {
		if err != nil && !slices.ContainsFunc(distinct, func(earlier error) bool { return errors.Is(earlier, err) }) {
			distinct = append(distinct, err)
		}
	}
	if len(distinct) == 1 {
		return distinct[0]
	}
	return errors.Join(distinct...)
}
