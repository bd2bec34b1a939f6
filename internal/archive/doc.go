// Package archive keeps the history of a member in a folder, so that any state within the retention
// period can be restored.
//
// The folder has snapshots of the whole state, and between them all entries of the log that were
// applied:
//
//	base-INDEX-REVISION-TIME.db   the state after entry INDEX, as a snapshot file; TIME is in Unix seconds
//	entries-INDEX.log             entries from INDEX on
//
// INDEX is in hexadecimal with 16 digits, the other numbers are decimal. A file of entries begins with a
// line of text: the name of the format, and the settings that entries are applied with, as JSON.
// Records follow:
//
//	length 4 | CRC-32C 4 | time 8 | entry
//
// The integers are little-endian. The time is in Unix nanoseconds, and the entry is a raftpb.Entry. The
// length and the checksum cover the time and the entry. If the member was killed, a file may end within a
// record. The next file then has that entry.
package archive
