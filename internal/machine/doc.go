// Package machine is the deterministic step from committed entries to the next state. It is the
// only writer of the store.
//
// Apply processes a batch of entries. The decision about each entry depends on replicated state
// alone, so that every member decides the same: first the permissions of its user, then the
// alarms, then the quota. Only the quota may differ between members. A write beyond the quota
// is therefore applied, and answered with an error. All changes of the batch and the applied
// index are one batch of the store. Then the pointer to the immutable View is replaced, and
// after that clients get their answers.
//
// A few small records for an answer are read here. Others go into an mvcc.Listing, which the
// goroutine that sends the answer reads later.
//
// Nothing in this package reads a clock, uses random numbers, ranges over a map or depends on a
// setting of this member if that would change the result.
package machine
