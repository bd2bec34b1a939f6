package grpcproxy

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/dial"
	"etcd.alt/internal/web"
)

// webTimeout limits a call to a member for an HTTP request. On --metrics-addr it also limits the TLS handshake.
const webTimeout = 5 * time.Second

// Web returns the handler of health, metrics, the version and, if profiles is set, the profiles of the process.
func (p *Proxy) Web(profiles bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", p.servePage)
	mux.HandleFunc("GET /version", p.servePage)
	mux.Handle("GET /proxy/metrics", p.counts.handler())
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) { serveHealth(w, p.readable(r.Context())) })
	mux.HandleFunc("GET /proxy/health", func(w http.ResponseWriter, r *http.Request) {
		err := p.readable(r.Context())
		if err == nil {
			err = p.watchable(r.Context())
		}
		serveHealth(w, err)
	})
	if profiles {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return mux
}

// clientWeb returns the HTTP handler of the client port: the routes of Web, and the JSON gateway. Unlike a member
// with --cors=*, the proxy refuses cross-origin requests, since it has no flag to list origins.
func (p *Proxy) clientWeb() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", p.Web(p.config.Profiles))
	calls := web.Gateway(p.config.MaxSendBytes)
	mux.Handle("/v3/", calls)
	mux.Handle("/v3beta/", calls)
	return mux
}

// readable returns an error unless a member answers a linearizable read. A permission error counts as success,
// because the proxy has no user.
func (p *Proxy) readable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(anonymous(ctx), webTimeout)
	defer cancel()
	request, err := (&etcdserverpb.RangeRequest{Key: []byte("a"), KeysOnly: true}).MarshalVT()
	if err == nil {
		_, err = p.invokeLed(ctx, p.invokeWithFailover, rangePath, request)
	}
	if refused(status.Convert(err)) {
		return nil
	}
	return err
}

// anonymous returns the context for a call of the proxy itself, which has no user.
func anonymous(ctx context.Context) context.Context {
	return metadata.NewOutgoingContext(ctx, metadataOf(func(func(string, string) bool) {}))
}

// refused reports whether s is a denied permission or a missing user name.
func refused(s *status.Status) bool {
	return s.Code() == codes.PermissionDenied || s.Message() == errs.UserEmpty.Error()
}

// watchable returns an error unless a member answers a request for a watch.
func (p *Proxy) watchable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(anonymous(ctx), webTimeout)
	defer cancel()
	up, err := p.conn.NewStream(ctx, bidi, watchPath)
	if err == nil {
		err = up.SendMsg(createRequest(interest{key: "a"}, 1, 0, false))
	}
	if err == nil {
		err = up.RecvMsg(new(raw))
	}
	return err
}

func serveHealth(w http.ResponseWriter, err error) {
	health := struct {
		Health string `json:"health"`
		Reason string `json:"reason"`
	}{Health: "true"}
	code := http.StatusOK
	if err != nil {
		health.Health, health.Reason, code = "false", "RANGE ERROR:"+status.Convert(err).Message(), http.StatusServiceUnavailable
	}
	text, _ := json.Marshal(health) // cannot fail for two strings
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	w.Write(text)
}

// servePage passes on the page of a member that has the path of the request.
func (p *Proxy) servePage(w http.ResponseWriter, r *http.Request) {
	all, cancel := context.WithTimeout(r.Context(), 2*webTimeout)
	defer cancel()
	var last error
	endpoints := p.endpoints()
	for i, e := range endpoints {
		ctx, cancel := context.WithCancel(all)
		defer cancel()
		late := time.AfterFunc(webTimeout/2, func() {
			if i < len(endpoints)-1 { // a member that hangs must leave time for the others
				cancel()
			}
		})
		res, err := p.get(ctx, e, r.URL.Path, r.Header.Get("Accept"))
		late.Stop()
		if err != nil {
			last = err
			continue
		}
		defer res.Body.Close()
		w.Header().Set("Content-Type", res.Header.Get("Content-Type"))
		w.WriteHeader(res.StatusCode)
		if _, err := io.Copy(w, res.Body); err != nil {
			p.logger.Debug("failed to pass on the page of a member", zap.String("path", r.URL.Path), zap.String("endpoint", e.address), zap.Error(err))
			panic(http.ErrAbortHandler) // otherwise the client takes the part for the whole
		}
		return
	}
	http.Error(w, fmt.Sprintf("no member has answered: %v", last), http.StatusServiceUnavailable)
}

// get sends a GET request to a member over HTTP/1.1.
func (p *Proxy) get(ctx context.Context, e endpoint, path, accept string) (*http.Response, error) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return dial.Dialer{}.Dial(ctx, e.address)
	}}
	scheme := "http"
	if e.secure {
		scheme = "https"
		transport.TLSClientConfig = memberTLS(&p.config)()
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+e.name+path, nil)
	if err != nil {
		return nil, err
	}
	if accept != "" {
		r.Header.Set("Accept", accept)
	}
	return (&http.Client{Transport: transport}).Do(r)
}

// memberTLS returns the function that makes the configuration of a connection to a member.
func memberTLS(c *Config) func() *tls.Config {
	if c.MemberTLS != nil {
		return c.MemberTLS
	}
	return func() *tls.Config { return &tls.Config{MinVersion: tls.VersionTLS12} }
}
