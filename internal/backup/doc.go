// Package backup writes the state of a member as a snapshot file of etcd, and restores a
// state from such a file.
//
// A snapshot file is a bbolt database followed by its SHA-256 (32 bytes). It has the buckets
// of upstream's backend, so upstream's tools read and restore it, and this package reads the
// files that upstream's members and tools make.
package backup
