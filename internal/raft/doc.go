// Package raft implements the consensus of one member as a passive state machine. Ticks,
// messages, proposals and finished writes go in. Entries to append, entries to apply and messages
// to send come out. The package has no clock and no goroutine and does no I/O, so the same code
// runs in a member and in the simulator.
//
// The algorithm is go.etcd.io/raft/v3 with asynchronous storage writes. This package adds what
// that library leaves to its caller:
//
//   - the log in memory, from which the library reads (Log);
//   - the rule that no message is sent before its term is on disk (gate.go). The library sends
//     votes and appends of a new term at once. A member that forgets its vote in a power cut
//     could then win or grant the same term twice;
//   - a comparison of each leader's log with the log of this member (agree.go, request.go).
//     After a restore from an old copy, a member may have committed entries that
//     the cluster does not have, and the library would not notice;
//   - the commit index at start is never below the applied index of the store;
//   - a leader answers no read barrier until an entry of its own term is committed,
//     even in a cluster of one member. For its own barriers the entry must also be applied.
//
// One goroutine owns a Node: the loop of package replica. The tasks of Ready may run on other
// goroutines, at most one append and one apply at a time. They come back through Appended and
// Applied, in order.
package raft
