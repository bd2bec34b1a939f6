// Package descriptors divides the file descriptors that the process may have
// between its own files and the connections that others open.
package descriptors

import "fmt"

const (
	// least is the minimum number of descriptors reserved for the member itself, as in upstream.
	least = 150
	// own covers the log, certificates, dialed members and files that are open for a moment.
	own = 50
	// mostTables is how many table files a store keeps open if the limit allows it.
	mostTables = 1000
	// fewestTables is the lowest limit of open files that the storage engine supports.
	fewestTables = 74
)

// Shares divides the descriptor limit of the process. Each share has a minimum, so their sum can exceed
// a low limit.
type Shares struct {
	// Tables is how many files one store keeps open. While a snapshot is installed there are two stores.
	Tables int
	// Clients, Peers and Metrics are how many connections the listeners of each kind may have open.
	Clients, Peers, Metrics int
}

// Divide returns the shares of a process that may have limit descriptors. It fails if
// the member's own files would not fit.
func Divide(limit uint64) (Shares, error) {
	if limit <= least {
		return Shares{}, fmt.Errorf("the process may have %d files open, and a member needs more than %d: raise the limit (ulimit -n)", limit, least)
	}
	n := int(min(limit, 1<<30))
	kept := max(least, min(n/4, least+2*mostTables))
	s := Shares{Tables: max(fewestTables, min(mostTables, (kept-own)/2))}
	open := n - kept
	s.Peers = min(max(open/8, 64), 4096)
	s.Metrics = min(max(open/16, 8), 1024)
	s.Clients = max(open-s.Peers-s.Metrics, 1)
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
