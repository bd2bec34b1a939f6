// Package replica is the loop that owns the consensus of a member: the raft.Node and its log on disk. Proposals,
// read barriers and messages of other members go in. Committed entries go to the state machine, and answers come
// back.
//
// A request passes these stages:
//
//	Propose, Read   on any goroutine: into the inbox, no goroutine per call
//	Core.Turn       takes all waiting requests as one batch, and steps raft
//	append stage    one write and one sync per batch
//	apply stage     State.Apply, then the callers are answered
//
// Each stage is a plain function and has one owner at a time. The loop runs a stage in place if
// the stage is idle and nothing else could run meanwhile. Otherwise the goroutine of the stage
// runs it. A handoff to another goroutine costs a wake-up on an idle machine, and gains overlap
// on a busy one. The release of log segments, the writes of a leader with followers, large apply tasks,
// and entries that Config.MayBlock selects, never run in place.
// The goroutine of the apply stage also flushes and sweeps the state between its tasks.
//
// A failed sync ends the member. Nothing is acknowledged after it, and the sync is not retried, because the page
// cache may have dropped the data. A panic in a turn ends the process, on whichever goroutine it happens.
//
// The package does not interpret entries or answers. It reads no clock: ticks and the monotonic
// time come in from outside.
package replica
