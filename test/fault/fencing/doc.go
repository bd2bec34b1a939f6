// Package fencing checks the writes of lock owners and elected leaders against the complete history of key
// changes. Each participant has a key under the prefix of the lock. The oldest key belongs to the owner,
// and its creation revision is the fencing token. A guarded write stores its writer's token, and the
// writer must be the owner at that revision. Tokens never decrease.
package fencing
