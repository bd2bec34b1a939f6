package peer

import (
	"slices"
	"sync"
)

// addresses has the URLs of a member. One is used until it fails.
type addresses struct {
	mu   sync.Mutex
	urls []string
	use  int
}

// set replaces the URLs. If the one in use is among them, it stays in use: a new URL may not work yet.
func (a *addresses) set(urls []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.urls) > 0 {
		a.use = max(0, slices.Index(urls, a.urls[a.use]))
	}
	a.urls = slices.Clone(urls)
}

func (a *addresses) get() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.urls[a.use]
}

func (a *addresses) all() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.urls
}

// failed moves on to the next URL, unless another call has done so.
func (a *addresses) failed(url string) {
	a.mu.Lock()
	if a.urls[a.use] == url {
		a.use = (a.use + 1) % len(a.urls)
	}
	a.mu.Unlock()
}

// reached moves to a URL that has answered, if the member still has it.
func (a *addresses) reached(url string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.Index(a.urls, url); i >= 0 {
		a.use = i
	}
}
