// Package descriptors divides the file descriptors that the process may have
// between its own files and the connections that others open.
package descriptors

import "fmt"

const (
	// own is the number of descriptors for the log, certificates, connections to other members, and files that are
	// open only briefly.
	own = 50
	// mostTables is how many table files a store keeps open if the limit allows it.
	mostTables = 1000
	// fewestTables is the lowest limit of open files that the storage engine supports.
	fewestTables = 74
	// fewestKept and mostKept bound the descriptors that the member keeps for its own files and two stores.
	fewestKept = own + 2*fewestTables
	mostKept   = 3*own + 2*mostTables
	// fewestConnections is enough for a small cluster with a few clients.
	fewestConnections = 32
	// safeLimit is the lowest limit with room for all shares at once. Below it, a member works only as long as its
	// store has few tables.
	safeLimit = fewestKept + fewestConnections
	// lowestLimit is the lowest limit that Divide accepts.
	lowestLimit = 151
)

// Shares divides the descriptor limit of the process. With a limit of 230 or more, the connections, the tables of two
// stores and the member's other files together never exceed it.
type Shares struct {
	// Tables is how many files one store keeps open. While a snapshot is installed there are two stores.
	Tables int
	// Clients, Peers and Metrics are how many connections the listeners of each kind may have open.
	Clients, Peers, Metrics int
}

// Divide returns the shares of a process that may have limit descriptors. It fails if the limit is below
// lowestLimit.
func Divide(limit uint64) (Shares, error) {
	if limit < lowestLimit {
		return Shares{}, fmt.Errorf("the process may have %d files open, and needs at least %d: raise the limit (ulimit -n)", limit, lowestLimit)
	}
	n := int(min(max(limit, safeLimit), 1<<30))
	kept := max(fewestKept, min(n/4, mostKept))
	s := Shares{Tables: min(mostTables, (kept-own)/2)}
	open := n - kept
	s.Peers = min(max(open/8, 64), 4096, open/2)
	s.Metrics = min(max(open/16, 8), 1024, open/8)
	s.Clients = open - s.Peers - s.Metrics
	return s, nil
}

// Current returns the shares of this process. A system without a limit counts as one
// with a very high limit.
func Current() (Shares, error) {
	limit, ok := Limit()
	if !ok {
		limit = unlimited
	}
	return Divide(limit)
}

// unlimited is used for a system without a limit.
const unlimited = 1 << 20
