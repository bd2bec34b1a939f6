// Package machine is the deterministic step from committed entries to the next state. It is the
// only writer of the store.
//
// Apply processes a batch of entries. The decision about each entry depends on replicated state alone, so that
// every member decides the same: first the permissions of its user, then the alarms, then the quota. Only the quota
// may differ between members. A write beyond the quota is therefore applied, and answered with an error. All
// changes and the applied index are written to the store in one batch. Then the pointer to the immutable View is
// replaced, and after that clients get their answers.
//
// The records for an answer are read here if they fit into mvcc.NewRoom. Otherwise they go into an mvcc.Listing, which
// the goroutine that sends the answer reads later.
//
// The resulting state never depends on a clock, on random numbers, or on the iteration order of a map. The only
// settings that it depends on are Options.MaxLearners and Options.MinTTL, which must be equal on all members.
package machine
