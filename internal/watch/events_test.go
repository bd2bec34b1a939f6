package watch

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEventList_KeepsTheOrderAcrossChunks(t *testing.T) {
	var l eventList
	for _, n := range []int{1, chunkEvents, 3*chunkEvents + 1, chunkEvents + 1, 0} {
		l.reset()
		for i := range n {
			l.push(event{plain: []byte(strconv.Itoa(i))})
			require.Same(t, l.at(i), l.last())
		}
		require.Equal(t, n, l.len())
		for i := range n {
			require.Equal(t, strconv.Itoa(i), string(l.at(i).plain))
		}
	}
}
