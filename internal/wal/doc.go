// Package wal is the raft log on disk: the only write-ahead log of a member.
//
// # Terms
//
// A Log is a directory of segments, numbered without gaps. Only the last one, the active
// segment, is written. A segment begins with a header. The header has the IDs of the cluster
// and of the member, the last Position and the end offset of the previous segment, and the
// current HardState. Batches follow, one for each Append: entries, then a HardState, then an
// Installing record. Each batch is a single write, and checksums cover it. docs/format/wal.md
// shows the bytes.
//
// # Invariants
//
//   - Open finds everything that a Sync has covered, or fails with an error that names file and
//     offset. Bytes that were not synced may be lost from the end backwards, never from the
//     middle.
//   - Every batch has the offset up to which the segment was durable when it was
//     written. A later batch can thus prove that an earlier one had been on disk. This lets Open
//     distinguish a torn tail, which it erases, from damage, which it refuses.
//   - A segment is complete on disk before the next one exists under its name. An
//     entry at index i discards all entries ≥ i.
//   - A segment is deleted only when a remaining segment has a synced HardState with
//     Commit ≥ the last index of the deleted one.
//   - Commit is never above the last entry. Entries at or below Commit are never
//     overwritten.
//   - If a sync or the write of a batch fails, every later Append, Sync, Release and Reset fails too.
//     The contents of the disk are then unknown. A second sync that succeeds proves nothing, because
//     the page cache may have dropped the data. For the same reason Open rewrites and syncs all bytes
//     that are not known to be durable. An error in Prepare does not make later calls fail.
//
// # Callers
//
// internal/replica calls the Log from the goroutine that owns the append stage. All work is
// done on the caller's goroutine. The package has no clock, no goroutine and no random numbers,
// so that the simulator can run it. Only Prepare and NeedsPrepare may run at the same time as
// another call.
package wal
