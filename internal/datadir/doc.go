// Package datadir manages the data directory of a member: the lock, the store in force (the
// active store), the raft log, and whether they belong together.
//
//	lock                   locked while a member runs on the directory
//	member/current         the name of the store in force
//	member/bootstrapping   exists while the first files are made
//	member/restoring       exists while a snapshot file is restored
//	member/store-1/        the store: the keys and all other replicated state
//	member/store-T-I-n/    a store that came from another member, at entry I of term T
//	member/copy-n/         a copy of the store in force, for another member or for a backup
//	member/wal/            the raft log, unless the settings name another directory
//
// The file member/current is written only after the first files are complete on disk. Before that, the member has not
// answered anything, and its files can safely be recreated. After that, a store without its log, or a log without its
// store, is refused: the votes of the member are gone.
//
// released.go moves the files of the first released version, which had no member/.
//
// The package uses a vfs.FS, so that a simulator can cut the power at any point.
package datadir
