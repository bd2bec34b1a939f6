package fencing

import (
	"fmt"
	"strconv"
	"strings"

	"etcd.alt/test/fault/outside"
)

// Tally counts the checked events.
type Tally struct {
	Writes int // guarded writes
	Owners int // different owners with guarded writes
	Moved  int // changes of the owner because its key was deleted
}

func (t Tally) String() string {
	return fmt.Sprintf("%d guarded writes of %d owners; ownership ended %d times", t.Writes, t.Owners, t.Moved)
}

// Judge checks the writes to the key guarded. events must be complete and in order, and begin
// before the first key under prefix was created.
func Judge(events []outside.Event, prefix, guarded string) (Tally, error) {
	var t Tally
	queue := map[string]int64{} // creation revisions of the keys
	last := int64(0)
	for _, e := range events {
		switch key := e.Change.Key; {
		case strings.HasPrefix(key, prefix):
			if !e.Change.Deleted {
				queue[key] = e.Created
				break
			}
			if queue[key] == oldest(queue) {
				t.Moved++
			}
			delete(queue, key)
		case key == guarded:
			token, err := strconv.ParseInt(e.Change.Value, 10, 64)
			switch {
			case err != nil || e.Change.Deleted:
				return t, fmt.Errorf("revision %d is no guarded write: %v", e.Revision, e.Change)
			case token < last:
				return t, fmt.Errorf("at revision %d an owner wrote whose token is %d, after one whose token is %d", e.Revision, token, last)
			case token != oldest(queue):
				return t, fmt.Errorf("at revision %d somebody wrote whose token is %d, and the owner's is %d", e.Revision, token, oldest(queue))
			}
			t.Writes++
			if token > last {
				t.Owners++
			}
			last = token
		}
	}
	return t, nil
}

// oldest returns the token of the owner, 0 for none.
func oldest(queue map[string]int64) int64 {
	first := int64(0)
	for _, created := range queue {
		if first == 0 || created < first {
			first = created
		}
	}
	return first
}
