// Package rooms checks the imports between packages against the table in docs/architecture.md. It also
// checks that certain packages read no clock, and that the programs have no type errors on other platforms.
package rooms
