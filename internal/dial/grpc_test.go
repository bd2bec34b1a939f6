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

func TestFirstByteWithin_LimitsOnlyTheFirstByte(t *testing.T) {
	for first, want := range map[time.Duration]error{time.Second: nil, 3 * time.Second: os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			for _, at := range []time.Duration{first, time.Hour} {
				defer time.AfterFunc(at, func() { _, _ = far.Write([]byte{1}) }).Stop()
			}
			c, _, err := FirstByteWithin(2*time.Second, insecure.NewCredentials()).Clone().ClientHandshake(t.Context(), "member", near)
			require.NoError(t, err)
			for range 2 {
				_, err = c.Read(make([]byte, 1))
				require.ErrorIs(t, err, want)
			}
		})
	}
}
