package dial

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"etcd.alt/test/member"
)

func TestDial_LimitsTheSilenceOfAHost(t *testing.T) {
	l, err := net.Listen("tcp", member.FreeAddress(t))
	require.NoError(t, err)
	defer l.Close()
	c, err := Dialer{Silence: 10 * time.Second}.Dial(t.Context(), l.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	raw, err := c.(*net.TCPConn).SyscallConn()
	require.NoError(t, err)
	for option, want := range map[int]int{unix.TCP_USER_TIMEOUT: 10000, unix.TCP_KEEPIDLE: 5, unix.TCP_KEEPINTVL: 1, unix.TCP_KEEPCNT: probes} {
		var got int
		require.NoError(t, raw.Control(func(fd uintptr) { got, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, option) }))
		require.NoError(t, err)
		require.Equal(t, want, got, "option %d", option)
	}
}
