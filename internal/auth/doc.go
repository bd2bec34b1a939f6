// Package auth has the users, their roles and permissions, and checks access. A State belongs
// to the state machine. A View of it is immutable, so a request is checked in the same state
// that answers it.
//
// The auth revision counts the changes. A replicated request carries the auth revision of the View
// in which it was authorized. The state machine refuses a request for keys if that revision is
// older than the current one (View.Check). So a request cannot take effect with a key permission
// that was revoked after the check. For changes of users and roles, the state machine only checks
// that the user has the role root (View.CheckRoot), as upstream does.
package auth
