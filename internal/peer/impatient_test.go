package peer

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/socket"
)

func TestImpatient_WaitsForASlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := net.Pipe()
		go func() {
			for range 10 {
				time.Sleep(usual.idle / 2)
				b.Read(make([]byte, 1))
			}
		}()
		_, err := (&impatient{Conn: a, out: socket.Patient(a, usual.idle)}).Write(make([]byte, 10))
		require.NoError(t, err)
	})
}
