package container

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
)

// periods returns the number of periods in which the group has run, and of those in which the kernel has stopped it.
func (g group) periods() (all, throttled int) {
	text, err := os.ReadFile(filepath.Join(g.dir, "cpu.stat"))
	require.NoError(g.t, err)
	_, counts, _ := strings.Cut(string(text), "nr_periods ")
	_, err = fmt.Sscanf(counts, "%d\nnr_throttled %d", &all, &throttled)
	require.NoError(g.t, err)
	return all, throttled
}

func TestMember_HashesWithinItsCPULimit(t *testing.T) {
	g := newGroup(t, "cpu")
	g.limitCPU(20 * time.Millisecond)
	m := g.member()
	m.Args("--bcrypt-cost=8")
	m.Start()
	allBefore, throttledBefore := g.periods()
	for i := range 20 {
		user := &etcdserverpb.AuthUserAddRequest{Name: fmt.Sprint(i), Password: "b"}
		require.NoError(t, m.Dial().Invoke(t.Context(), "/etcdserverpb.Auth/UserAdd", user, &etcdserverpb.AuthUserAddResponse{}))
	}
	all, throttled := g.periods()
	require.Less(t, throttled-throttledBefore, (all-allBefore)/2)
}
