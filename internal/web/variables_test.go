package web

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommandLine_LeavesPasswordsOut(t *testing.T) {
	defer func(args []string) { os.Args = args }(os.Args)
	os.Args = []string{"etcd", "--discovery-user=ann:secret", "--discovery-user", "bob:secret=x", "--discovery-password", "secret-password=x", "--name=a:b"}
	mux := http.NewServeMux()
	addProfiles(mux)
	profile, variables := httptest.NewRecorder(), httptest.NewRecorder()
	mux.ServeHTTP(profile, httptest.NewRequest(http.MethodGet, "/debug/pprof/cmdline", nil))
	serveVariables(variables, nil)
	for _, page := range []string{profile.Body.String(), variables.Body.String()} {
		require.NotContains(t, page, "secret")
		for _, kept := range []string{"--discovery-user=ann:***", "bob:***", "--name=a:b"} {
			require.Contains(t, page, kept)
		}
	}
}
