// Package peer carries bytes between members, in the protocol of etcd 3.7: streams of raft messages, the
// pipeline, snapshots and probes over HTTP/1.1, and the management endpoints that members call on each other.
// It does not interpret messages. It only refuses those that break the protocol, most of which would make the
// raft library panic (admit.go).
//
// # Nouns
//
//   - Transport: the connections of one member with all others. Send queues messages and never
//     blocks. Config.Deliver gets the messages that arrive.
//   - link: the connections with one other member. Four streams belong to it, two each way. The
//     reader of a stream dials it.
//   - outgoing: a stream that the other member has dialed. It has a bounded queue. The goroutine
//     of the HTTP handler writes the queued messages, and flushes when the queue is empty. A
//     newer stream replaces it.
//   - incoming.go dials and redials the streams on which the other member sends, until the link
//     is removed.
//   - pace: the pauses between tries to reach a member that refuses, or is down.
//   - pipeline: one POST per message. It serves members without a stream, and remotes: senders
//     that are not known as members yet.
//   - Client and Management: the endpoints for members, versions, hashes and leases.
//
// # Invariants
//
//   - A slow or dead member costs its own queue and nothing else. Send only appends to queues,
//     and every queue is bounded.
//   - Config.SnapshotSent is called exactly once for every MsgSnap. Config.Unreachable is called
//     when other messages are dropped, though not for each. Messages that the network loses are
//     not reported.
//   - No length from the network is trusted: memory grows with the bytes that have arrived.
//   - A delivered message owns all of its bytes.
//
// # Snapshots
//
// Members of this program identify each other by a header (HeaderArchive). Between them a snapshot is a copy
// of the store, and a second header (StoreFormat) names the newest store format that the member can read. A
// member that runs upstream's etcd sends and gets a file of its storage engine. This package neither writes
// nor reads these: Config.OpenSnapshot and Config.ReceiveSnapshot do.
package peer
