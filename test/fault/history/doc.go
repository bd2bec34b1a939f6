// Package history records the answers to clients of a cluster, and checks them.
//
// Every answer of a member carries the revision of its view, and every write that changes something
// creates the next revision. The Ledger records the change of each revision. It takes the changes from the
// answers; for writes with an unknown outcome it reads them from the cluster, which still has the history.
// A write that the cluster does not have had no effect, or will have one in a later epoch, on keys that
// are not read any more. The Ledger remembers such a write, to distinguish it from a write that was never
// sent.
//
// An epoch is checked when it is over and its keys are not used any more:
//
//   - no revision has two writes, no write has two revisions, and no refused write has
//     any;
//   - each answer is correct for its revision, according to a simple model. A lost write
//     would leave a gap in the versions of its key, and an unrecorded one would add a version;
//   - a call that begins after an answer gets at least the revision of that answer;
//   - serializable reads may be old, but their revisions do not decrease within one life
//     of a member;
//   - Porcupine finds an order in which every operation is between its call and its
//     return, and has its answer.
package history
