package gateway

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

func TestGateway_UsesTwoDescriptorsForAClient(t *testing.T) {
	const clients = 50
	open := func() int {
		entries, err := os.ReadDir("/proc/self/fd")
		require.NoError(t, err)
		return len(entries)
	}
	a := greeter(t, "a", member.FreeAddress(t))
	gateway := start(t, Options{Endpoints: []string{a.Addr().String()}, RetryDelay: time.Hour})
	before := open()
	for range clients {
		c, err := net.Dial("tcp", gateway)
		require.NoError(t, err)
		defer c.Close()
		fmt.Fprintln(c, "hello")
		_, err = bufio.NewReader(c).ReadString('\n')
		require.NoError(t, err)
	}
	require.LessOrEqual(t, (open()-before)/clients, 4, "the client and the greeter have one each")
}
