// Package policy is a simple implementation of users, roles and permissions, with which the
// product is compared. It checks every permission for every possible key, and permits a range
// if it permits each key in it. It is slow and obvious, and shares no code with the code that
// it checks.
package policy
