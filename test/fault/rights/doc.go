// Package rights records the answers to clients while administrators change permissions, and
// checks them.
//
// A permission or a password is valid during a Span with uncertain bounds. It may
// be valid from its request until its end was acknowledged. It must be valid from its
// acknowledgement until its end was requested. The administrators must ensure that a change
// with an unknown outcome cannot take effect later: names of users and roles are never used
// again, and such a permission is revoked in a way that the change cannot undo.
//
// The checks are:
//
//   - No call was answered if its permission or password was certainly invalid throughout
//     the call. A write is checked against the time interval that its revision implies. A
//     serializable read may use an older state, because its member may lag.
//   - Every executed write was sent by a client and was not refused. None was executed
//     twice, and no acknowledged write is missing.
//   - No call was refused if its permission and password were certainly valid, except for
//     serializable reads. The same holds for logins. A token that is not Lasting may be
//     refused at any time.
package rights
