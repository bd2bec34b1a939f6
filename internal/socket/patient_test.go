package socket

import (
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPatient_FailsOnlyAfterTheReaderStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stall, reads = 5 * time.Second, 10
		a, b := net.Pipe()
		go func() {
			for range reads {
				time.Sleep(stall - time.Millisecond)
				b.Read(make([]byte, 1))
			}
		}()
		began := time.Now()
		n, err := Patient(a, stall).Write(make([]byte, 100))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, reads, n)
		require.WithinDuration(t, began.Add((reads+1)*stall), time.Now(), stall/10, "on the simulated clock")
	})
}
