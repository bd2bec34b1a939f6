package history

import (
	"fmt"
	"math"
	"strings"
)

// Kind is the kind of an operation.
type Kind int

const (
	Put    Kind = iota // puts Value, and requests the previous record
	Delete             // deletes the key, and requests the previous record
	Swap               // puts Value if the key has the mod revision Expected, 0 for none; otherwise reads the key
	Get                // linearizable read
	Stale              // serializable read
)

// Outcome is what a client knows about the effect of an operation.
type Outcome int

const (
	Unknown  Outcome = iota // it may have had an effect, or may have one later
	Refused                 // it never has an effect
	Answered                // it was executed
)

// KV is a record as a client sees it. If Version is above 0, the key exists, even if Value is empty.
type KV struct {
	Key, Value           string
	Create, Mod, Version int64
}

// Never is the Return of an operation with an unknown outcome.
const Never = math.MaxInt64 / 4

// Op is an operation of a client.
type Op struct {
	Client   int
	Kind     Kind
	Key      string
	Prefix   bool   // a read of all keys that begin with Key
	Value    string // of a Put or Swap; each is unique
	Expected int64

	// Call and Return are in nanoseconds since a moment that all operations share.
	Call, Return int64
	Outcome      Outcome

	// The answer, if there is one:
	Revision  int64  // of the answer
	Succeeded bool   // a Swap has put; a Delete has found the key
	Found     []KV   // the read records, or the previous ones
	Member    uint64 // ID of the answering member
	Life      int    // which run of that member's process answered; 0 if unknown
}

// reads reports whether the operation never changes anything.
func (o *Op) reads() bool { return o.Kind == Get || o.Kind == Stale }

// changes reports whether the operation has changed something, according to its answer.
func (o *Op) changes() bool {
	return o.Outcome == Answered && (o.Kind == Put || o.Succeeded)
}

// covers reports whether the operation concerns a key.
func (o *Op) covers(key string) bool {
	return key == o.Key || o.Prefix && strings.HasPrefix(key, o.Key)
}

// change returns the effect of the operation.
func (o *Op) change() Change {
	if o.Kind == Delete {
		return Change{Key: o.Key, Deleted: true}
	}
	return Change{Key: o.Key, Value: o.Value}
}

func (o *Op) String() string {
	what := [...]string{"put", "delete", "swap", "get", "serializable get"}[o.Kind]
	s := fmt.Sprintf("client %d, %s %s", o.Client, what, o.Key)
	if o.Prefix {
		s += "*"
	}
	if o.Value != "" {
		s += " " + o.Value
	}
	if o.Kind == Swap {
		s += fmt.Sprintf(" if its modification is %d", o.Expected)
	}
	s += fmt.Sprintf(", called at %.6f s", float64(o.Call)/1e9)
	switch o.Outcome {
	case Unknown:
		return s + ", end unknown"
	case Refused:
		return s + ", refused"
	}
	s += fmt.Sprintf(", answered at %.6f s by %x with revision %d", float64(o.Return)/1e9, o.Member, o.Revision)
	if o.Kind == Swap || o.Kind == Delete {
		s += fmt.Sprintf(" (%t)", o.Succeeded)
	}
	for _, kv := range o.Found {
		s += fmt.Sprintf(" %s=%s(create %d, mod %d, version %d)", kv.Key, kv.Value, kv.Create, kv.Mod, kv.Version)
	}
	return s
}

// Change is the put or deletion of one key that created a revision.
type Change struct {
	Key, Value string
	Deleted    bool
}

func (c Change) String() string {
	if c.Deleted {
		return "delete " + c.Key
	}
	return "put " + c.Key + " " + c.Value
}
