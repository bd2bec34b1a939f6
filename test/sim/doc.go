// Package sim runs members in one goroutine, from one seed. It uses the production code of
// raft, the log, the replica, the state machine and the store, with disks in memory and in
// virtual time. A failure names its seed, and the seed repeats it exactly.
//
// # A single member
//
// A Run chooses random steps: requests, turns of the loop, stages that finish late, ticks,
// flushes, failing syncs, power cuts. It compares the member with
//
//   - a Model, which applies the entries of the log to a plain map of versions. After
//     every start the member's state, including a sample of old revisions, must be the
//     same as in the model;
//   - the log: an applied entry never changes;
//   - its callers: an acknowledged write exists, and a read sees all writes that were
//     acknowledged before it.
//
// # A cluster
//
// A Cluster has hosts with or without a running member, the network between them, clients and
// faults. Everything is an event of its clock. Each event of a member belongs to one life, the
// time from a start to the next stop. Events are held while the member is paused, and dropped
// once that life has ended.
//
//	cluster.go   a seed from its start to the final checks
//	clock.go     virtual time
//	host.go      the life of a member; stages.go: the speed of its disk, its state
//	network.go   messages
//	snapshot.go  snapshots for members that have fallen behind
//	members.go   changes of the membership
//	faults.go    faults
//	client.go    clients; question.go: their requests and the answers
//	sizes.go     large values; slowreader.go: answers that are read late
//	evicted.go   segments that are not in memory
//	listener.go  watching clients; watchstream.go: their streams; watchcheck.go: the checks
//	hub.go       when a member's hub does its work
//	users.go     users and roles; watchauth.go: permissions of watches
//	check.go     invariants at every moment; verdict.go: those of permissions
//	archive.go   archives, and the states that are restored from them
//	history.go   checks of the whole history
//
// # Users
//
// Half of the seeds have users (hasUsers): 4 to 7, 12 to 15, and so on. Their
// clients act as different users, and some change users and roles. Access checks are compared
// with package policy: before a request is proposed, when it is applied, and for each read and
// each watch event.
//
// # Old copies
//
// RunRestored replaces the disks of members by old copies. Each member must then agree with the
// others, or have stopped with an error that reports the conflict between the logs. RunRestored
// has members, a network and checks of its own:
//
//	restored.go         a seed from its start to the end
//	restoredsite.go     a machine, its disk and its messages
//	restoredverdict.go  the final checks
//
// # Determinism
//
// No result depends on map iteration order, on the real clock or on goroutine scheduling. The storage
// engine has goroutines; the simulator waits for them, and starts compactions itself. Watchers have random
// numbers of their own and do not influence the rest, so a cluster behaves the same with and without them.
// The raft library reads crypto/rand.Reader, which depends on the seed while a cluster runs. So only one
// cluster can run at a time.
package sim
