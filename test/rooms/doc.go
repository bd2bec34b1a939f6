// Package rooms checks the imports between packages against the table in docs/architecture.md, and
// checks that certain packages read no clock.
package rooms
