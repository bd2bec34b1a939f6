package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

//go:embed assets
var assets embed.FS

// Path is the path of the page. Its files are below it.
const Path = "/console/"

// Paths has the patterns of http.ServeMux for the handler of New.
var Paths = []string{Path, strings.TrimSuffix(Path, "/"), "/{$}"}

// types maps file extensions to content types. The system's MIME table is not used, because it
// varies.
var types = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".svg":  "image/svg+xml",
}

// file is one file of the page.
type file struct {
	contentType, etag string
	content           []byte
}

// Options has the settings of the console.
type Options struct {
	// Members returns the client URLs of all members. The page may connect only to its own origin and to
	// theirs, from which it reads metrics.
	Members func() []string
	// OwnListeners restricts the console to connections accepted through Listener. On those, the
	// path / redirects to the page.
	OwnListeners bool
}

// handler serves the files by path.
type handler struct {
	Options
	files map[string]file
}

// New returns the handler of the console, for the paths in Paths.
func New(o Options) http.Handler {
	h := &handler{Options: o, files: map[string]file{}}
	err := fs.WalkDir(assets, "assets", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := assets.ReadFile(name)
		if err != nil {
			return err
		}
		sum := sha256.Sum256(content)
		f := file{contentType: types[path.Ext(name)], etag: `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`, content: content}
		name = strings.TrimPrefix(name, "assets/")
		if name == "index.html" {
			name = ""
		}
		h.files[Path+name] = f
		return nil
	})
	if err != nil {
		panic(err) // the files are part of the program
	}
	return h
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.OwnListeners && !own(r) || !h.OwnListeners && r.URL.Path == "/" {
		http.NotFound(w, r) // as for any unknown path
		return
	}
	h.protect(w.Header())
	f, ok := h.files[r.URL.Path]
	switch {
	case r.URL.Path == "/" || r.URL.Path+"/" == Path:
		// The location is relative, so that it also works behind a proxy that adds a prefix.
		w.Header().Set("Location", strings.TrimPrefix(Path, "/"))
		w.WriteHeader(http.StatusTemporaryRedirect)
		return
	case !ok:
		http.Error(w, "Not Found", http.StatusNotFound)
		return
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
		return
	}
	w.Header().Set("Content-Type", f.contentType)
	w.Header().Set("ETag", f.etag)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(f.content))
}

// protect sets the headers that restrict the page. Scripts and styles come from its files only,
// text cannot become markup, and no other page can show it in a frame.
func (h *handler) protect(header http.Header) {
	connect := append([]string{"'self'"}, origins(h.Members())...)
	header.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src "+strings.Join(connect, " ")+
		"; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'")
	header.Set("X-Frame-Options", "DENY")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Cache-Control", "no-cache") // browsers must revalidate each file
}

// hostAndPort matches the hosts that are safe in a Content-Security-Policy: without separators or
// wildcards.
var hostAndPort = regexp.MustCompile(`^[A-Za-z0-9._-]+(:[0-9]+)?$`)

// origins returns the origins of the URLs that a browser can call, sorted and without duplicates.
func origins(urls []string) []string {
	var all []string
	for _, text := range urls {
		u, err := url.Parse(text)
		if err == nil && (u.Scheme == "http" || u.Scheme == "https") && hostAndPort.MatchString(u.Host) {
			all = append(all, u.Scheme+"://"+u.Host)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
