package mvcc

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each key is the direct successor of the previous one, so a split has only one valid bound.
func TestTree_SplitsBetweenAdjacentKeys(t *testing.T) {
	w := newWriter()
	for i := range 3 * fanout {
		key, v := "k"+strings.Repeat("\x00", i), made(2)
		w.insert(key, v)
		require.Same(t, v, w.get(key))
	}
	check(t, w.publish(2))
}
