package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/pprof"
	"slices"
	"sort"
	"time"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/version"
)

// Member has the state of a member for its health checks.
type Member interface {
	// HasLeader reports whether a leader is known.
	HasLeader() bool
	// Alarmed reports whether any member has raised an alarm of this type.
	Alarmed(etcdserverpb.AlarmType) bool
	// SerializableRead reads one key of this member's state.
	SerializableRead() error
	// LinearizableRead reads one key after a read barrier.
	LinearizableRead(ctx context.Context) error
	// Learner reports whether this member is a learner, which serves few RPCs.
	Learner() bool
	// ClusterVersion returns the version of the cluster, "" before it is decided.
	ClusterVersion() string
}

// Counts counts health checks.
type Counts interface {
	// Health is called for each answer of /health.
	Health(well bool)
	// Check is called with the result of each check that an endpoint ("livez" or "readyz") has run.
	Check(endpoint, name string, well bool)
}

type uncounted struct{}

func (uncounted) Health(bool)                {}
func (uncounted) Check(string, string, bool) {}

// checkTimeout limits a health check.
const checkTimeout = 10 * time.Second

// Options has the settings of the handlers.
type Options struct {
	// Metrics serves /metrics; nil disables it.
	Metrics http.Handler
	// Counts, if set, counts the health checks.
	Counts Counts
	// Unhealthy, if set, is called with the path and the reason of each health check that fails.
	Unhealthy func(path, reason string)
	// Gateway serves the RPCs as JSON under /v3/ on client ports, and their description at /openapi.json. The
	// handler then works only as rpc.Options.Web, because it calls the methods of that server.
	Gateway bool
	// Origins has the origins of pages that may send requests to client ports, in addition to
	// the member's own; "*" means any.
	Origins []string
	// Hosts has the host names that are allowed in requests to client ports without TLS. "*" or an empty list
	// allows any.
	Hosts []string
	// MaxRequest limits a request, by its size as a message.
	MaxRequest int
	// Profiles serves the profiles of the process under /debug/pprof/ on client ports.
	Profiles bool
	// Console serves the paths in ConsolePaths on client ports.
	Console      http.Handler
	ConsolePaths []string
	// Variables, if set, returns additional variables for /debug/vars on client ports.
	Variables func() map[string]any
}

// Client returns the handler for client ports.
func Client(m Member, o Options) http.Handler {
	mux := http.NewServeMux()
	if o.Gateway {
		g := newGateway(o.MaxRequest)
		g.origins = o.Origins
		mux.Handle("/v3/", g)
		mux.Handle("/v3beta/", g)
		mux.HandleFunc("/openapi.json", get(serveOpenAPI))
	}
	addHealth(mux, m, o)
	if o.Profiles {
		addProfiles(mux)
	}
	for _, path := range o.ConsolePaths {
		mux.Handle(path, o.Console)
	}
	mux.HandleFunc("/version", get(func(w http.ResponseWriter, _ *http.Request) { serveVersion(w, m) }))
	if o.Variables != nil {
		mux.HandleFunc("/debug/vars", get(func(w http.ResponseWriter, _ *http.Request) { serveVariables(w, o.Variables()) }))
	}
	return crossOrigin(o.Origins, knownHost(o.Hosts, mux))
}

// Gateway returns a handler that serves the RPCs as JSON under /v3/. It works only as rpc.Options.Web, and
// calls the methods of that server. It refuses cross-origin requests.
func Gateway(maxRequest int) http.Handler { return crossOrigin(nil, newGateway(maxRequest)) }

// Metrics returns the handler for metrics ports.
func Metrics(m Member, o Options) http.Handler {
	mux := http.NewServeMux()
	addHealth(mux, m, o)
	return mux
}

// addProfiles adds the paths for "go tool pprof".
func addProfiles(mux *http.ServeMux) {
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", serveCommandLine)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
}

// get wraps next in a handler that refuses all methods but GET.
func get(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			w.Header().Set("Allow", http.MethodGet)
			http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
			return
		}
		next(w, r)
	}
}

func serveVersion(w http.ResponseWriter, m Member) {
	cluster := m.ClusterVersion()
	if cluster == "" {
		cluster = "not_decided"
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(struct {
		Server  string `json:"etcdserver"`
		Cluster string `json:"etcdcluster"`
		Storage string `json:"storage"`
	}{version.Server, cluster, version.Storage})
}

func addHealth(mux *http.ServeMux, m Member, o Options) {
	if o.Counts == nil {
		o.Counts = uncounted{}
	}
	if o.Unhealthy == nil {
		o.Unhealthy = func(string, string) {}
	}
	mux.HandleFunc("/health", get(func(w http.ResponseWriter, r *http.Request) { serveHealth(w, r, m, &o) }))
	if o.Metrics != nil {
		mux.HandleFunc("/metrics", get(o.Metrics.ServeHTTP))
	}
	serializable := check{"serializable_read", func(context.Context) error { return m.SerializableRead() }}
	linearizable := check{"linearizable_read", m.LinearizableRead}
	corruption := check{"data_corruption", func(context.Context) error {
		if m.Alarmed(etcdserverpb.AlarmType_CORRUPT) {
			return errors.New("alarm activated: CORRUPT")
		}
		return nil
	}}
	learner := check{"non_learner", func(context.Context) error {
		if m.Learner() {
			return errors.New("not supported for learner")
		}
		return nil
	}}
	addChecks(mux, "livez", []check{serializable}, &o)
	addChecks(mux, "readyz", []check{corruption, serializable, linearizable, learner}, &o)
}

// serveHealth answers /health: one verdict and its reason.
func serveHealth(w http.ResponseWriter, r *http.Request, m Member, o *Options) {
	ctx, cancel := context.WithTimeout(r.Context(), checkTimeout)
	defer cancel()
	local := r.URL.Query().Get("serializable") == "true"
	reason := alarmed(m, r.URL.Query()["exclude"])
	switch {
	case reason != "":
	case !local && !m.HasLeader():
		reason = "RAFT NO LEADER"
	case local:
		if err := m.SerializableRead(); err != nil {
			reason = "RANGE ERROR:" + err.Error()
		}
	default:
		if err := m.LinearizableRead(ctx); err != nil {
			reason = "RANGE ERROR:" + err.Error()
		}
	}
	o.Counts.Health(reason == "")
	if reason != "" {
		o.Unhealthy("/health", reason)
		http.Error(w, fmt.Sprintf(`{"health":"false","reason":%q}`, reason), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprint(w, `{"health":"true","reason":""}`)
}

// alarmed returns the reason why /health fails because of an alarm, or "" if
// there is none. It skips the excluded alarms.
func alarmed(m Member, exclude []string) string {
	for _, t := range []etcdserverpb.AlarmType{etcdserverpb.AlarmType_NOSPACE, etcdserverpb.AlarmType_CORRUPT} {
		if m.Alarmed(t) && !slices.Contains(exclude, t.String()) {
			return "ALARM " + t.String()
		}
	}
	return ""
}

// check is one of the checks behind /livez and /readyz.
type check struct {
	name string
	run  func(context.Context) error
}

func addChecks(mux *http.ServeMux, endpoint string, checks []check, o *Options) {
	mux.HandleFunc("/"+endpoint, get(func(w http.ResponseWriter, r *http.Request) {
		exclude := r.URL.Query()["exclude"]
		serveChecks(w, r, slices.DeleteFunc(slices.Clone(checks), func(c check) bool { return slices.Contains(exclude, c.name) }), endpoint, o)
	}))
	for _, c := range checks {
		mux.HandleFunc("/"+endpoint+"/"+c.name, get(func(w http.ResponseWriter, r *http.Request) { serveChecks(w, r, []check{c}, endpoint, o) }))
	}
}

// serveChecks runs checks. The answer lists them if one has failed or the request
// asks for "verbose".
func serveChecks(w http.ResponseWriter, r *http.Request, checks []check, endpoint string, o *Options) {
	ctx, cancel := context.WithTimeout(r.Context(), checkTimeout)
	defer cancel()
	var lines []string
	failed := false
	for _, c := range checks {
		err := c.run(ctx)
		o.Counts.Check(endpoint, c.name, err == nil)
		if err != nil {
			failed = true
			o.Unhealthy("/"+endpoint, c.name+": "+err.Error())
			lines = append(lines, fmt.Sprintf("[-]%s failed: %v\n", c.name, err))
		} else {
			lines = append(lines, fmt.Sprintf("[+]%s ok\n", c.name))
		}
	}
	sort.Strings(lines)
	body := ""
	for _, l := range lines {
		body += l
	}
	if failed {
		http.Error(w, body, http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.URL.Query().Has("verbose") {
		fmt.Fprint(w, body)
	}
	fmt.Fprint(w, "ok\n")
}
