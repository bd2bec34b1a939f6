// Package password hashes passwords and compares them with stored hashes.
//
// bcrypt is slow on purpose: one hash at cost 10 takes as long as thousands of puts. Logins
// use all CPU time that is left over, and reads and writes go first.
//
// # Terms
//
//   - Keeper: hashes and compares up to Parallel passwords at a time. Other calls wait in its queue.
//   - queue: the waiting calls. Addresses and users take turns.
//   - round: a hash of cost 10 has 1,024 rounds of 50 microseconds. Between rounds the
//     hash yields: on Linux to other threads that wait for the CPU, elsewhere only to other goroutines.
//     On Linux it yields only every 2 ms while there are no requests.
//
// # Invariants
//
//   - At most Parallel hashes are computed at once. The Go scheduler gets an extra processor
//     for each, so that hashes do not starve other goroutines.
//   - While the member handles reads or writes, the addresses that failed their last comparison
//     share a quarter of Parallel, but at least one hash. The failure is forgotten once the address
//     has no waiting or running call.
//   - At most Queue calls wait, and at most PerAddress of one address. In a full queue a
//     new call takes the place of a call of a busier address or user. If none exists, it fails
//     with ErrBusy.
//   - A flood from one address delays a call for another user from another address by two
//     hashes at most. So does a flood for one user.
//   - No call starves, even if other calls keep using the turns of both its address and its user.
//   - A login of an unknown user takes the same queue and the same time as a wrong
//     password, if the stored hash has the configured cost. So does a password that is too
//     long. A hash from before a change of the cost can be told apart by its time.
//   - No password, hash or user name is in an error. The package logs nothing.
package password
