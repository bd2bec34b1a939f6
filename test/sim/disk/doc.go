// Package disk is a disk in memory that shows what a crash would leave on it. It is a vfs.FS
// for tests and for the simulator.
//
// An FS is a tree of directories and files. It records what is durable: the bytes of a file up
// to its last Sync, and the names of a directory up to the directory's last Sync. CrashImage
// returns the FS after a power cut. A Crash selects which other changes survive: writes may be
// lost, reordered and torn, and the latest names of a directory may be lost. KillImage returns
// the FS for the next process after a process kill without a power cut.
//
// # Invariants
//
//   - The same calls and the same Crash give the same image. The package has no clock, no
//     unseeded randomness and no goroutine; all times are zero.
//   - Synced data is in every image. An image shares no mutable memory with its disk.
//   - A failed sync leaves the bytes of a file in memory, as Linux does. Reads return
//     them, later syncs succeed without writing them, and a power cut may restore the old
//     bytes. Bytes that are written again after the failure become durable with the next
//     sync.
//   - Names of one directory become durable in the order of their changes, as on a
//     journaling file system. A rename within a directory is one change. Bytes of a file
//     become durable in any order, by sectors. Only some kinds of Crash tear a sector.
//
// The package is used by test/sim and by the tests of packages that access the disk. FS.Inject
// adds faults, FS.SetCapacity makes a full disk, FS.Flip damages bits. Any goroutine may use an
// FS, because the storage engine has several.
package disk
