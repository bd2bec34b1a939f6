// Package lease has the replicated leases, and the clock with which the leader expires them.
//
//   - A Lease has an ID, its granted TTL, and the remaining TTL of its last
//     checkpoint (Remaining). It has no time of expiry: that depends on the clock of
//     the leader.
//   - State is the mutable set of leases and the keys attached to each. It belongs to
//     the state machine and is deterministic. Every batch writes the changed leases to
//     the store. The attached keys are not written; they are read from the key index at start.
//   - A View is an immutable State, published together with the keys.
//   - A Keeper is the leader's clock: it tracks when leases expire. It is a plain
//     value without a clock, a goroutine or a lock of its own, so that it can be
//     simulated: each call passes the time. Only the Keeper knows of renewals. A new
//     leader begins with the View; checkpoints in the log limit by how much that extends a lease.
//
// A key is attached to at most one lease. The revocation of a lease deletes all its keys in one
// revision.
package lease
