package console

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func get(h http.Handler, method, path string, header ...string) *http.Response {
	r := httptest.NewRequest(method, path, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

func noMembers() []string { return nil }

func TestFiles_AreServedWithTheirTypes(t *testing.T) {
	h := New(Options{Members: noMembers})
	served := 0
	require.NoError(t, fs.WalkDir(assets, "assets", func(name string, d fs.DirEntry, err error) error {
		require.NoError(t, err)
		if d.IsDir() || path.Base(name) == "index.html" {
			return nil
		}
		res := get(h, http.MethodGet, Path+strings.TrimPrefix(name, "assets/"))
		require.Equal(t, 200, res.StatusCode, name)
		require.Equal(t, types[path.Ext(name)], res.Header.Get("Content-Type"), name)
		require.NotEmpty(t, res.Header.Get("Content-Type"), name)
		served++
		return nil
	}))
	require.Greater(t, served, 10)
	page := get(h, http.MethodGet, Path)
	require.Equal(t, 200, page.StatusCode)
	require.Equal(t, "text/html; charset=utf-8", page.Header.Get("Content-Type"))
	again := get(h, http.MethodGet, Path, "If-None-Match", page.Header.Get("ETag"))
	require.Equal(t, 304, again.StatusCode)
	require.Equal(t, 200, get(h, http.MethodHead, Path).StatusCode)
}

func TestRequests_ForOtherPathsAndMethodsFail(t *testing.T) {
	h := New(Options{Members: noMembers})
	for _, path := range []string{Path + "nothing", Path + "index.html", Path + "assets/", "/"} {
		require.Equal(t, 404, get(h, http.MethodGet, path).StatusCode, path)
	}
	require.Equal(t, 405, get(h, http.MethodPost, Path).StatusCode)
	redirect := get(h, http.MethodGet, "/console")
	require.Equal(t, 307, redirect.StatusCode)
	require.Equal(t, "console/", redirect.Header.Get("Location"))
}

func TestHeaders_RestrictThePage(t *testing.T) {
	h := New(Options{Members: func() []string {
		return []string{"http://10.0.0.2:2379", "https://m3.example.com:2379/", "http://10.0.0.2:2379", "unix:///var/run/etcd.sock", "http://*:1", "http://a;script-src *", "http://[::1]:1", "://"}
	}})
	for _, path := range []string{Path, Path + "app.js", Path + "nothing"} {
		header := get(h, http.MethodGet, path).Header
		policy := map[string]string{}
		for directive := range strings.SplitSeq(header.Get("Content-Security-Policy"), "; ") {
			name, value, _ := strings.Cut(directive, " ")
			policy[name] = value
		}
		require.Equal(t, map[string]string{
			"default-src": "'none'", "script-src": "'self'", "style-src": "'self'", "img-src": "'self'",
			"connect-src": "'self' http://10.0.0.2:2379 https://m3.example.com:2379",
			"base-uri":    "'none'", "form-action": "'none'", "frame-ancestors": "'none'",
			"require-trusted-types-for": "'script'", "trusted-types": "'none'",
		}, policy, path)
		require.Equal(t, "DENY", header.Get("X-Frame-Options"))
		require.Equal(t, "nosniff", header.Get("X-Content-Type-Options"))
		require.Equal(t, "no-referrer", header.Get("Referrer-Policy"))
	}
}

// The policy forbids these. Here the reason is visible before a browser refuses the page.
func TestFiles_HaveNoInlineCodeAndNoOutsideSources(t *testing.T) {
	forbidden := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacent|document\.write|\beval\(|new Function|\sstyle="|<style|<script>|\burl\(|@import|https?://[a-z0-9]`)
	require.NoError(t, fs.WalkDir(assets, "assets", func(name string, d fs.DirEntry, err error) error {
		require.NoError(t, err)
		if d.IsDir() {
			return nil
		}
		b, err := assets.ReadFile(name)
		require.NoError(t, err)
		text := strings.ReplaceAll(string(b), "http://www.w3.org/2000/svg", "") // the name of a namespace
		require.Empty(t, forbidden.FindString(text), name)
		return nil
	}))
}
