// Package rooms tests which package may import which, by the table in docs/architecture.md, and which packages read no clock.
package rooms
