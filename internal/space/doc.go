// Package space watches the free disk space of a member, so that writes are refused before a
// disk is full. The storage engine and the log cannot continue after a write on a full disk has
// failed.
//
// A Plan has the limits for a file system of a given size, and the sizes of memtables, log
// segments and the reserve. A Watch compares the limits with the free space at each Look. It
// also keeps a reserve: a file that is deleted if very little space is left, so that
// compactions and an orderly stop have room.
//
// Between two calls of Look the Watch counts the admitted bytes, and refuses writes once they may
// have used up the free space above Plan.Low. The package has no clock and no goroutine. The owner
// calls Look and KeepReserve regularly, on one goroutine. Any goroutine may call the Admit methods,
// Low and Trouble.
package space
