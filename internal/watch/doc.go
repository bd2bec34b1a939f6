// Package watch delivers changes of keys to watchers.
//
//   - The Hub takes the changes from the state machine and delivers each to the
//     watchers of its key. Its position is the last revision that was delivered.
//   - A Stream is a set of watchers that send responses to one Sink: the stream of a
//     client, with a limited buffer.
//   - A watcher is live if it has got everything up to the position. Otherwise it
//     lags, and has a cursor: the next revision that it needs.
//
// # Live watchers and lagging watchers
//
// Live: Take appends the changes of a batch to the inbox, on the goroutine that applies
// entries. Step runs on another goroutine. It finds the watchers of each change, encodes each
// event once, and offers each stream the responses of its watchers. It never waits for a
// client. Instead, watchers lag from the first revision that they did not get:
//
//   - one watcher, if its response exceeds liveBytes;
//   - the watchers that miss their events because their stream has no room, or must leave it to its lagging watchers;
//   - the watchers of the changed keys, if a batch exceeds maxMatches or a previous record cannot be read;
//   - all watchers, if the inbox overflows or a snapshot replaces the state.
//
// Lagging: CatchUp reads the history from the store, beginning at the cursors of the stream's lagging watchers. It reads
// the records of watched keys only, one slice at a time, and offers the events. If the sink is
// full, it resumes when there is room. Once a cursor has passed the position, its watcher is
// live again. That is decided under the lock with which Step delivers. If a cursor is below the
// compacted revision, its watcher is cancelled.
//
// # Invariants
//
//   - A watcher gets each of its events once, in the order of the revisions and without
//     a gap, or its cancellation. The events of a revision are in one response, or in
//     consecutive fragments if the watcher allows them.
//   - The response "created" comes before the watcher's events, and nothing comes after
//     "canceled".
//   - A progress response with revision R is sent after all events up to R, for all
//     watchers that it covers.
//   - If its client does not read, a stream holds no events besides those in the buffer of its sink.
//
// Without Run, a Hub uses no clock and no goroutine. A member starts the goroutines with Run,
// and calls Tick from a timer of its own. The simulator calls Step, CatchUp and Tick itself.
package watch
