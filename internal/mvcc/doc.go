// Package mvcc is the versioned keyspace: the versions of all keys, and how they are read at a
// revision.
//
// Terms:
//
//   - A version is one state of one key: the revision that made it, the revision that last created
//     the key, and the number of puts since then. The count of a tombstone is 0. A published
//     version never changes.
//   - An item is the chain of a key's versions, newest first. A reader at revision R walks from the
//     head to the first version at or below R. An overwrite only extends the chain.
//   - The tree is a B+tree of items. Each node has the number of live keys below it. A path is copied
//     on write, and only if a key is created, deleted or removed, not for an overwrite.
//   - A View is the keyspace at one revision. It is immutable, and shared by any number of readers.
//   - An Update is the keyspace with the changes of the open batch. Only the state machine uses it.
//     At the end of a batch it writes the changes to the store and publishes a new View.
//
// The store has values as encoded KeyValue messages, which are copied into replies unchanged. A bounded cache
// keeps recently used values. Each is attached to its version, so that a hit needs no lookup.
package mvcc
