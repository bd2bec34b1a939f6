// Package compactor decides when the history of the keys is compacted, and at which revision. It has no
// clock: the owner of a Policy calls Due at the interval that Pace returns, and performs the compactions.
package compactor
