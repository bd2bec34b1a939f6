// Package store is the state of a member on disk: a Pebble database (the engine), and beside it the
// segments of package segment. No other package uses the engine.
//
// # Terms
//
// A record is an encoded KeyValue under its Revision, in a segment. A tombstone is the record of a
// deletion. The engine has an entry for each record, from which the index is built at startup. It
// also has the meta records and those of the other spaces (auth, lease, member, alarm), which sort
// below all entries. A Batch is the unit of change. Applied is the last entry of the raft log that
// the store contains. docs/format/store.md shows the keys.
//
// # Invariants
//
//   - The raft log is the only write-ahead log. Pebble's is off, so a Commit is durable only when a
//     flush has ended. Batches become durable completely and in order. After a crash the store has a
//     prefix of the batches, and its Applied belongs to that prefix.
//   - The results of DurableApplied and DurableIndex survive any crash. Only entries up to them may be
//     deleted from the raft log.
//   - Close and Checkpoint flush first, because Pebble without its log drops the memtables in both.
//   - The records of a table's entries are durable before the table is (recordsFirst).
//   - Nothing sorts above the entries, except records of format 2. Entries are written in key
//     order, so a flushed table follows all others, and a compaction moves it without a rewrite.
//     Tables end where the entries begin, so that a busy lease does not cause rewrites of entries.
//   - After a permanent error of the engine (see Options.OnFatal) every call fails with ErrDead.
//
// # Callers
//
// internal/machine writes, on the one goroutine that applies entries. The packages that hold
// replicated state may read on any goroutine. The raft loop calls DurableIndex at each
// tick. One goroutine, the tidier, gives back the space of deleted records until
// Close. After the engine has failed, other goroutines may stay blocked in it.
package store
