// Package state is the replicated state of a member as a whole: the data directory, and the machine
// over its store. The replica applies entries to it, makes copies of it for members that lag, and
// replaces it with such a copy.
//
// These steps transfer a snapshot from the leader to a follower. Raft sends the snapshot message
// after the first step:
//
//	Checkpoint   copies the store on the leader's disk
//	Open         returns the copy as a stream of bytes
//	Receive      makes a store from the stream on the follower's disk, checked and durable
//	Install      replaces the old store with the new one
//	Discard      deletes the leader's copy
package state
