package password

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// One backlog uses the turns of a login's user, and another one those of its address.
func TestQueue_ServesALoginBetweenTwoBacklogs(t *testing.T) {
	for _, varied := range []bool{false, true} {
		var q queue
		n := 0
		refill := func(root bool) {
			suffix := ""
			if n++; varied { // each call of the backlogs is a new pair
				suffix = fmt.Sprint(n)
			}
			if root {
				q.push("root", "A"+suffix)
			} else {
				q.push("app"+suffix, "B")
			}
		}
		serve := func() *waiter {
			w := q.pop(true)
			q.end(w)
			refill(w.user == "root")
			return w
		}
		for i := range 10 {
			refill(i%2 == 0)
		}
		serve()
		login := q.push("root", "B")
		for pops := 1; serve() != login; pops++ {
			require.Less(t, pops, 8, "varied: %t", varied)
		}
	}
}

// Whenever a login arrives, at most one waiting call of a flood is served before it.
func TestQueue_ServesOneCallOfAFloodFirst(t *testing.T) {
	for _, flood := range []func(q *queue, other string){
		func(q *queue, user string) { q.push(user, "bad") },
		func(q *queue, from string) { q.push("alice", from) },
	} {
		for served := range 12 {
			var q queue
			for i := range 30 {
				flood(&q, fmt.Sprint(i%10))
			}
			for range served {
				q.end(q.pop(true))
			}
			login := q.push("bob", "good")
			first, second := q.pop(true), q.pop(true)
			require.True(t, first == login || second == login)
		}
	}
}
