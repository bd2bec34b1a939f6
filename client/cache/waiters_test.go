package cache

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestWaiters_WakeOnlyAtTheirRevision(t *testing.T) {
	var w waiters
	four, _ := w.add(4)
	five, _ := w.add(5)
	_, leaveFive := w.add(5)
	six, leaveSix := w.add(6)
	leaveFive()
	w.wake(5)
	require.Equal(t, []bool{true, true, false}, []bool{closed(four), closed(five), closed(six)})
	leaveSix()
	require.Zero(t, w.byRevision.Len(), "a caller that has left keeps no memory")
}
