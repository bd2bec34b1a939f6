package dial

import (
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials/insecure"
)

func TestFirstByteWithin_GrowsUntilAConnectionSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout, first = 2 * time.Second, 5 * time.Second
		creds := FirstByteWithin(timeout, insecure.NewCredentials()).Clone()
		for _, takes := range []time.Duration{timeout, 2 * timeout, first, timeout} {
			near, far := net.Pipe()
			began := time.Now()
			for _, at := range []time.Duration{first, time.Hour} {
				defer time.AfterFunc(at, func() { _, _ = far.Write([]byte{1}) }).Stop()
			}
			c, _, err := creds.ClientHandshake(t.Context(), "member", near)
			require.NoError(t, err)
			_, err = c.Read(make([]byte, 1))
			require.Equal(t, takes, time.Since(began))
			if takes == first {
				require.NoError(t, err)
				_, err = c.Read(make([]byte, 1))
				require.NoError(t, err, "only the first byte has a limit")
			} else {
				require.ErrorIs(t, err, os.ErrDeadlineExceeded)
			}
			require.NoError(t, c.Close())
		}
	})
}

func TestFirstByteWithin_StopsGrowing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		creds := FirstByteWithin(time.Second, insecure.NewCredentials())
		for _, seconds := range []time.Duration{1, 2, 3, 4, 4} {
			near, _ := net.Pipe()
			c, _, err := creds.ClientHandshake(t.Context(), "member", near)
			require.NoError(t, err)
			began := time.Now()
			_, err = c.Read(make([]byte, 1))
			require.ErrorIs(t, err, os.ErrDeadlineExceeded)
			require.Equal(t, seconds*time.Second, time.Since(began))
		}
	})
}
