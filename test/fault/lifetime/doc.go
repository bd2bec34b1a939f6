// Package lifetime checks when leases have ended, from the answers to the clients that have
// granted and renewed them and have read their keys.
//
// An answered renewal promises that the lease lives for its TTL, counted from the time of the call. During
// that time every read must find the key. A lease that has ended cannot be renewed, and never returns.
// Without faults, the key must be deleted within a bounded delay after the TTL of the last renewal has
// passed.
package lifetime
