package server

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	pb "etcd.alt/api/etcdserverpb"
)

// The log names user and address of refused logins, in a bounded number of lines, and of
// the call that switches authentication on or off. It has no password and no token.
func TestAuthLog_NamesUserAndAddress(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.DebugLevel)
	m, err := Start(t.Context(), authConfig(t), zap.New(core))
	require.NoError(t, err)
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	anon.addRole("root")
	root := anon.enable()
	enabled := logs.FilterMessage("enabled authentication").All()
	require.Len(t, enabled, 1)
	require.Contains(t, enabled[0].ContextMap()["remote-address"], "127.0.0.1:")

	const wrong = "a wrong password"
	for i := range 100 {
		_, err := ask[pb.AuthenticateResponse](anon, "Auth/Authenticate", &pb.AuthenticateRequest{Name: []string{"root", "nobody"}[i%2], Password: wrong})
		require.ErrorContains(t, err, "authentication failed")
	}
	refused := logs.FilterMessage("login refused").All()
	require.Equal(t, "root", refused[0].ContextMap()["user-name"])
	require.Equal(t, "nobody", refused[1].ContextMap()["user-name"])
	require.Contains(t, refused[0].ContextMap()["remote-address"], "127.0.0.1:")
	elapsed := refused[len(refused)-1].Time.Sub(refused[0].Time)
	require.LessOrEqual(t, float64(len(refused)), 10*(elapsed.Seconds()+2), "10 lines a second")

	must[pb.AuthDisableResponse](root, "Auth/AuthDisable", &pb.AuthDisableRequest{})
	disabled := logs.FilterMessage("disabled authentication").All()
	require.Len(t, disabled, 1)
	require.Equal(t, "root", disabled[0].ContextMap()["user-name"])

	for _, entry := range logs.All() {
		line := entry.Message + fmt.Sprint(entry.ContextMap())
		require.NotContains(t, line, wrong)
		require.NotContains(t, line, root.token)
	}
}

func TestAuthLog_HidesAPasswordInAName(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.InfoLevel)
	c := authConfig(t)
	c.AuditLog = filepath.Join(t.TempDir(), "audit.json")
	m, err := Start(t.Context(), c, zap.New(core))
	require.NoError(t, err)
	defer m.Close()
	anon := somebody{t, dial(t, m), ""}
	anon.addUser("system:node", "right")
	anon.enable()
	for _, name := range []string{"root:Xy7$k", "system:node"} {
		_, err := ask[pb.AuthenticateResponse](anon, "Auth/Authenticate", &pb.AuthenticateRequest{Name: name, Password: "wrong"})
		require.ErrorContains(t, err, "authentication failed")
	}
	require.NoError(t, m.Close())
	refused := logs.FilterMessage("login refused").All()
	require.Equal(t, "root:...", refused[0].ContextMap()["user-name"])
	require.Equal(t, "system:node", refused[1].ContextMap()["user-name"])
	audited, err := os.ReadFile(c.AuditLog)
	require.NoError(t, err)
	require.Contains(t, string(audited), `"root:..."`)
	require.NotContains(t, string(audited), "Xy7")
}
