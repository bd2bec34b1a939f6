package token

import (
	"strings"
	"sync"
	"time"
)

// Limits of the cache of valid tokens. Only tokens with a valid signature are cached, so the limits
// are generous: 131,072 tokens and 64 MiB of text, in two halves. Tokens that are used in turn stay only
// if they fit one half.
const (
	memoryShards = 16
	shardTokens  = 131_072 / memoryShards / 2
	shardBytes   = 64 << 20 / memoryShards / 2
)

// memory caches verified tokens by their text. A lookup compares the whole text; Go's maps use
// a random hash key. When the young half of a shard is full, it becomes the old half, and the
// previous old half is dropped. Tokens that were used meanwhile have moved to the young half.
type memory struct {
	shards [memoryShards]shard
}

type shard struct {
	mu struct {
		sync.RWMutex
		young, old map[string]*Token
		bytes      int // total length of the tokens in young
	}
}

func newMemory() *memory {
	m := &memory{}
	for i := range m.shards {
		m.shards[i].mu.young = map[string]*Token{}
	}
	return m
}

// shard selects a token's shard by the end of the signature, which differs most between tokens.
func (m *memory) shard(text string) *shard {
	return &m.shards[(text[len(text)-2]+text[len(text)-3])%memoryShards]
}

// get returns the cached token, or nil.
func (m *memory) get(text string) *Token {
	s := m.shard(text)
	s.mu.RLock()
	t := s.mu.young[text]
	aged := t == nil && s.mu.old != nil
	if aged {
		t = s.mu.old[text]
	}
	s.mu.RUnlock()
	if aged && t != nil {
		s.put(t)
	}
	return t
}

// put caches t under a copy of text.
func (m *memory) put(text string, t *Token) {
	t.text = strings.Clone(text)
	m.shard(text).put(t)
}

func (s *shard) put(t *Token) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.young[t.text] != nil {
		return
	}
	if len(s.mu.young) >= shardTokens || s.mu.bytes+len(t.text) > shardBytes {
		s.mu.old, s.mu.young, s.mu.bytes = s.mu.young, map[string]*Token{}, 0
	}
	s.mu.young[t.text] = t
	s.mu.bytes += len(t.text)
}

// Limits of the cache of refused tokens, which any client can send.
const (
	refusedFor    = 2 * time.Second // entries stay one to three times as long, unless the cache fills
	refusedTokens = 512
	refusedBytes  = 512 << 10
)

// refusals caches the tokens with invalid signatures, so that repeating one does not cost a
// verification each time.
type refusals struct {
	mu struct {
		sync.Mutex
		young, old map[string]struct{}
		bytes      int
		since      time.Time // when young began
	}
}

func (r *refusals) has(text string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.age(now)
	_, young := r.mu.young[text]
	_, old := r.mu.old[text]
	return young || old
}

func (r *refusals) put(text string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.age(now)
	if len(r.mu.young) >= refusedTokens || r.mu.bytes+len(text) > refusedBytes {
		r.turn(now)
	}
	if r.mu.young == nil {
		r.mu.young = map[string]struct{}{}
	}
	r.mu.young[strings.Clone(text)] = struct{}{}
	r.mu.bytes += len(text)
}

// age drops old entries.
func (r *refusals) age(now time.Time) {
	switch passed := now.Sub(r.mu.since); {
	case passed >= 2*refusedFor || passed < 0:
		r.turn(now)
		r.mu.old = nil
	case passed >= refusedFor:
		r.turn(now)
	}
}

func (r *refusals) turn(now time.Time) {
	r.mu.old, r.mu.young, r.mu.bytes, r.mu.since = r.mu.young, nil, 0, now
}
