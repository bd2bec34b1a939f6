package mvcc

import (
	"slices"
	"sort"
	"strings"
	"sync"
)

const (
	// nearVersions is how many versions a search passes before it uses shortcuts. Each may be a miss of the processor's cache.
	nearVersions = 16
	// shortcutStep is the least number of versions between two shortcuts.
	shortcutStep = 32
)

// shortcuts leads into long chains of versions. Without them, reading the whole history of a key takes quadratic
// time. Searches leave shortcuts where they pass, so writes pay nothing for them. It is safe for concurrent use.
type shortcuts struct {
	mu struct {
		sync.Mutex
		byKey map[string][]*version // newest first; the slices never change
	}
}

// at is like version.at for the chain of key.
func (s *shortcuts) at(key string, head *version, main int64) *version {
	v := head.toward(main, nearVersions)
	if !v.after(main) {
		return v
	}
	known := s.get(key)
	i := countAfter(known, main)
	if i > 0 && known[i-1].main < v.main {
		v = known[i-1]
	}
	var passed []*version
	for v = v.toward(main, shortcutStep); v.after(main); v = v.toward(main, shortcutStep) {
		passed = append(passed, v)
	}
	if len(passed) > 1 { // the last one may be too close to known[i]
		s.set(key, slices.Concat(known[:i], passed[:len(passed)-1], known[i:]))
	}
	return v
}

func (s *shortcuts) get(key string) []*version {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.byKey[key]
}

func (s *shortcuts) set(key string, list []*version) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.byKey == nil {
		s.mu.byKey = map[string][]*version{}
	}
	s.mu.byKey[strings.Clone(key)] = list
}

// trim drops the shortcuts at or below a swept revision, so that their versions can be freed. Without the others, each
// compaction would walk the whole chains again.
func (s *shortcuts) trim(swept int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.mu.byKey
	s.mu.byKey = map[string][]*version{} // a map never shrinks
	for key, known := range old {
		if n := countAfter(known, swept); n > 0 {
			s.mu.byKey[key] = slices.Clone(known[:n])
		}
	}
}

// countAfter returns the number of shortcuts that are newer than revision main.
func countAfter(known []*version, main int64) int {
	return sort.Search(len(known), func(i int) bool { return !known[i].after(main) })
}
