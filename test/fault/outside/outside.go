package outside

import (
	"time"

	"etcd.alt/test/fault/history"
)

// Request is a request for one operation.
type Request struct {
	// ID is also the ID of the reply.
	ID int64
	// To is the number of the list of endpoints, from 0 on.
	To int
	// Op is the operation. A Put writes Value instead of Op.Value.
	Op    history.Op
	Value string
	// Patience is the timeout of the operation.
	Patience time.Duration

	// Watch, if not 0, requests a watch of all keys from this revision on, in place of an
	// operation. Its replies have Events, until a request with Stop and the same ID.
	Watch int64
	Stop  bool

	// Lease, if not nil, requests a call about a lease, in place of an operation.
	Lease *Lease
	// Contest, if not nil, requests to take part in a contest, in place of an operation. Its
	// replies have Turns, until a request with Stop and the same ID.
	Contest *Contest
}

// LeaseCall is a kind of call about a lease.
type LeaseCall int

const (
	Grant  LeaseCall = iota // grants a lease of TTL seconds; the reply has ID and TTL
	Attach                  // puts Key with the lease ID
	Renew                   // renews ID once; the reply has TTL
)

// Lease is a call about a lease, and its answer.
type Lease struct {
	Call    LeaseCall
	ID, TTL int64
	Key     string
}

// Contest describes a series of sessions. Each session enters a queue repeatedly. In each of its turns
// it writes its fencing token to Guarded WritesOfATurn times, on the condition that it still has the
// turn.
type Contest struct {
	// Election means that Name is the name of an election; otherwise it names a lock.
	Election      bool
	Name, Guarded string
	// Seed is for random numbers, such as the length of pauses.
	Seed uint64
}

// The behaviour of contestants.
const (
	SessionTTL     = 2 // in seconds
	SessionWithin  = 5 * time.Second
	WaitsAtLeast   = 100 * time.Millisecond // the shortest timeout of a wait for the turn
	WaitsAtMost    = 3 * time.Second
	WritesOfATurn  = 3
	WriteWithin    = time.Second
	PausesBelow    = 20 * time.Millisecond // between writes
	ProclaimsOneIn = 2                     // in an election: proclaims a value in one of this many turns
	// In one of StallsOneIn turns the session stops renewing its lease. It then pauses for less than
	// StallsBelow before it writes; by then another session may have the turn.
	StallsOneIn = 10
	StallsBelow = 5 * time.Second
)

// Turn reports an event of a contestant.
type Turn struct {
	// Lost means that a write was refused because the contestant no longer had the turn. If Lost is false,
	// the contestant's turn has begun.
	Lost bool
}

// Event is an event of a watch.
type Event struct {
	Revision, Created int64
	Change            history.Change
	// Had means that the key existed before, with the value Before.
	Had    bool
	Before string
}

// Reply is the result of a request.
type Reply struct {
	ID int64
	// Op has the answer. The values in Op.Found are exactly as the member returned them.
	Op history.Op
	// Code and Text are the status of a failed operation. Code is 0 if it was answered.
	Code int
	Text string
	// Events has the events of a watch.
	Events []Event
	// Lease has the answer of a call about a lease, Turn an event of a contest.
	Lease *Lease
	Turn  *Turn
}
