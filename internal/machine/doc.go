// Package machine is the deterministic step from committed entries to the next state. It is the
// only writer of the store.
//
// Apply processes a batch of entries. The decision about each entry depends on replicated state alone, so that
// every member decides the same: first the permissions of its user, then the alarms, then the quota. Only the quota
// may differ between members. A write beyond the quota is therefore applied, and answered with an error. All
// changes and the applied index are written to the store in one batch. Then the pointer to the immutable View is
// replaced, and after that clients get their answers.
//
// A few small records for an answer are read here. Others go into an mvcc.Listing, which the
// goroutine that sends the answer reads later.
//
// The resulting state never depends on a clock, on random numbers, on the iteration order of a map, or on a setting
// that may differ between members.
package machine
