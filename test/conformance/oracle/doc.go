// Package oracle sends the same random operations, one at a time, to a member of this program
// and to Debian's etcd 3.4, and compares the complete answers: messages, headers, codes and
// texts of errors. With ETCD_PEER, an etcd 3.7 takes the place of 3.4, and only unspecified differences are allowed.
//
// A Generator makes operations from a seed and from the revisions in the answers. The cluster ID, the
// member ID and the term of each side are masked. They must be constant, except that the term may rise
// after a restart. Any other difference must be a row in the table of allowed differences; each row names
// the version that introduced the difference. A row that a long run never needs is also a failure. A
// mismatch is reported with the seed, the command that repeats it and, if possible in the time limit, a
// short list of operations that shows it on new members.
package oracle
