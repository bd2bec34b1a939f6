// Package segment keeps the records of a store in files that are written once, in the order of their revisions, and read with one
// system call.
//
// A record is a revision, a mark that makes it a tombstone, and a value. Append takes records into memory. Flush writes them to the
// newest segment and makes them durable. A full segment is sealed: its index is written to its end, and it does not change any more.
// Rewrite replaces neighbouring segments with much garbage by one segment with the records that are still needed.
//
//	0000000000000007.seg       a segment; a later segment that covers the same revisions has a greater number
//	0000000000000008.seg.new   a segment that Flush, Rewrite or Adopt is still creating; the next Open deletes it
//
// Invariants:
//
//   - The index takes about a hundredth of the records' size: an entry leads to a block of at least 1 KiB.
//   - Every record has a checksum, which each read compares. An error names the damaged file.
//   - Records that were appended before a successful Flush survive any crash. Later ones may survive in part. The owner appends those
//     again, in a segment that covers their revisions from then on.
//   - A Reader sees the records that existed when it was made. Files that a Rewrite has replaced are deleted when no Reader needs
//     them.
//   - After a failed write or sync, every Flush fails: a second sync could succeed without writing what the first one lost.
//
// docs/format/segment.md describes the bytes.
package segment
