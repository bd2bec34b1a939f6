package web

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// anybody is the wildcard in a list of origins or hosts.
const anybody = "*"

// crossOrigin refuses requests from origins that are neither listed nor the member's own, and
// answers CORS preflight requests. It checks every request, because browsers send no
// preflight before a plain POST or the handshake of a WebSocket.
func crossOrigin(origins []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		origin := r.Header.Get("Origin")
		switch {
		case listed(origins, anybody):
			allow(w, anybody)
		case origin == "":
		case listed(origins, origin):
			allow(w, origin)
		case !ownOrigin(r):
			http.Error(w, fmt.Sprintf("The origin %.255q is not in --cors.", origin), http.StatusForbidden)
			return
		}
		if r.Method == http.MethodOptions {
			w.WriteHeader(http.StatusOK)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// ownOrigin reports whether a request comes from a page of the host that it is sent to.
func ownOrigin(r *http.Request) bool {
	u, err := url.Parse(r.Header.Get("Origin"))
	return err == nil && u.Host != "" && strings.EqualFold(u.Host, r.Host)
}

// mayUseCookies reports whether a request may authenticate with a cookie. Browsers send cookies
// from any page, so the origin, if there is one, must be the member's own or listed by name.
func mayUseCookies(origins []string, r *http.Request) bool {
	origin := r.Header.Get("Origin")
	return origin == "" || ownOrigin(r) || origin != anybody && listed(origins, origin)
}

func allow(w http.ResponseWriter, origin string) {
	h := w.Header()
	h.Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Headers", "accept, content-type, authorization")
}

// knownHost refuses requests without TLS for a host name that is not listed. Otherwise a web
// page could reach the member through a host name of its own that points to this address.
func knownHost(hosts []string, next http.Handler) http.Handler {
	if len(hosts) == 0 || listed(hosts, anybody) {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := hostname(r.Host)
		if r.TLS == nil && !listed(hosts, host) {
			http.Error(w, fmt.Sprintf("The host %.255q is not in --host-whitelist. Use a listed name, or TLS.", host), http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// hostname returns the host of a request without its port.
func hostname(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		return h
	}
	return strings.Trim(host, "[]")
}

func listed(list []string, name string) bool {
	return slices.ContainsFunc(list, func(one string) bool { return strings.EqualFold(strings.TrimSpace(one), name) })
}
