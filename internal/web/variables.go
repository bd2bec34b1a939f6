package web

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"runtime"
	"strings"

	"etcd.alt/internal/processors"
)

// serveVariables serves /debug/vars: variables as JSON, in the format of the package expvar.
// That package is not used because it is global to the process.
func serveVariables(w http.ResponseWriter, more map[string]any) {
	var memory runtime.MemStats
	processors.ReadMemStats(&memory)
	all := map[string]any{"cmdline": withoutSecrets(os.Args), "memstats": &memory}
	maps.Copy(all, more)
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_ = json.NewEncoder(w).Encode(all) // an error means that the client is gone
}

// serveCommandLine serves /debug/pprof/cmdline: the arguments, separated by zero bytes.
func serveCommandLine(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = io.WriteString(w, strings.Join(withoutSecrets(os.Args), "\x00")) // an error means that the client is gone
}

// withoutSecrets returns the arguments of a command with the passwords masked.
func withoutSecrets(arguments []string) []string {
	shown := make([]string, len(arguments))
	flag := "" // the previous argument, if it is a flag without a value
	for i, a := range arguments {
		name, value, set := strings.Cut(a, "=")
		if shown[i] = masked(flag, a); shown[i] == a && set {
			shown[i] = name + "=" + masked(name, value)
		}
		if flag = ""; !set && strings.HasPrefix(a, "-") {
			flag = a
		}
	}
	return shown
}

// masked returns the value of a flag with any password replaced by "***". A user may be given as name:password.
func masked(flag, value string) string {
	if strings.Contains(flag, "password") {
		return "***"
	}
	if name, _, both := strings.Cut(value, ":"); both && strings.HasSuffix(flag, "user") {
		return name + ":***"
	}
	return value
}
