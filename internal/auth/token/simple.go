package token

import (
	"crypto/rand"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	draftLetters = 16
	letters      = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	// maxSimple limits the simple tokens in memory, about 300 MB. The hashing of passwords
	// limits the rate of logins, so reaching this number takes about 14 CPU hours at the
	// default cost. Beyond it, the oldest tokens are dropped.
	maxSimple = 1_000_000
	// swept is how many tokens are checked for expiry at each login. It is more than one, so
	// that expired tokens are removed faster than new ones are added.
	swept = 4
	// longestLife is small enough that the end of a token's life fits into an int64.
	longestLife = 100 * 365 * 24 * time.Hour
)

// simple is the Provider for simple tokens: 16 random letters, a period and a log index. They
// are in memory only. Every member learns of each login from the log, and loses all tokens at a
// restart.
type simple struct {
	now     func() time.Time
	start   time.Time // see era
	cluster uint64
	life    time.Duration
	limit   int

	mu struct {
		sync.RWMutex
		era    *era
		tokens map[string]*Token
		queue  []queued // ordered by due, from head on
		head   int
		newest uint64 // the log index of the last login
	}
}

type queued struct {
	text  string
	token *Token
	due   int64 // the token does not expire before that time
}

func newSimple(o Options) *simple {
	s := &simple{now: o.Now, start: o.Now(), cluster: o.ClusterID, life: min(o.TTL, longestLife), limit: maxSimple}
	s.mu.era = &era{start: s.start}
	s.mu.tokens = map[string]*Token{}
	return s
}

// Draft implements Provider.
func (s *simple) Draft() (string, error) {
	b := make([]byte, 0, draftLetters)
	var random [64]byte
	for len(b) < draftLetters {
		rand.Read(random[:]) // never fails
		for _, r := range random {
			// 52 of the 64 values are letters, all with the same probability.
			if r &= 63; int(r) < len(letters) && len(b) < draftLetters {
				b = append(b, letters[r])
			}
		}
	}
	return string(b), nil
}

// Issue implements Provider.
func (s *simple) Issue(l Login) (string, error) {
	return simpleText(l), nil
}

func simpleText(l Login) string { return l.Draft + "." + strconv.FormatUint(l.Index, 10) }

// Applied implements Provider.
func (s *simple) Applied(logins []Login) {
	now := int64(s.now().Sub(s.start))
	for _, l := range logins {
		text := simpleText(l)
		if _, ok := simpleIndex(text); !ok {
			continue // a draft for another kind of token
		}
		t := &Token{
			User: l.User, Revision: l.Revision, cluster: s.cluster,
			life: int64(s.life), grain: int64(min(s.life/100, time.Second)),
			print: Fingerprint(s.cluster, l.User, l.Hash), bound: true,
		}
		t.ends.Store(now + t.life)
		s.remember(text, t, l.Index, now)
	}
}

func (s *simple) remember(text string, t *Token, index uint64, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 0; i < swept && s.mu.head < len(s.mu.queue) && s.mu.queue[s.mu.head].due <= now; i++ {
		s.sweep(now)
	}
	for len(s.mu.tokens) >= s.limit {
		q := s.pop()
		q.token.ends.Store(dropped)
		s.forget(q)
	}
	t.era, t.key = s.mu.era, s.mu.era
	s.mu.newest = max(s.mu.newest, index)
	s.mu.tokens[text] = t
	s.mu.queue = append(s.mu.queue, queued{text, t, now + t.life})
}

// sweep removes the first token of the queue if it has expired. If a use has extended the token,
// sweep queues it again for another lifetime.
func (s *simple) sweep(now int64) {
	q := s.pop()
	if end := q.token.ends.Load(); now >= end && q.token.ends.CompareAndSwap(end, dropped) {
		s.forget(q)
		return
	}
	q.due = now + q.token.life
	s.mu.queue = append(s.mu.queue, q)
}

func (s *simple) pop() queued {
	q := s.mu.queue[s.mu.head]
	s.mu.queue[s.mu.head] = queued{}
	if s.mu.head++; s.mu.head > len(s.mu.queue)/2 {
		n := copy(s.mu.queue, s.mu.queue[s.mu.head:])
		clear(s.mu.queue[n:])
		s.mu.queue, s.mu.head = s.mu.queue[:n], 0
	}
	return q
}

// forget removes an expired or evicted token.
func (s *simple) forget(q queued) {
	if s.mu.tokens[q.text] == q.token { // a later login with the same text may have replaced it
		delete(s.mu.tokens, q.text)
	}
}

// Disabled implements Provider.
func (s *simple) Disabled() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.era.over.Store(true)
	s.mu.era = &era{start: s.start}
	s.mu.tokens = map[string]*Token{}
	s.mu.queue, s.mu.head = nil, 0
}

// Read implements Provider. If the index of an unknown token is below that of a login which was
// applied here, the token is invalid: its login was applied here, too, or never happened.
func (s *simple) Read(text string) (*Token, error) {
	s.mu.RLock()
	t, newest := s.mu.tokens[text], s.mu.newest
	s.mu.RUnlock()
	if t != nil {
		if t.Good(s.now()) {
			return t, nil
		}
		return nil, ErrInvalid
	}
	if index, ok := simpleIndex(text); !ok || index < newest {
		return nil, ErrInvalid
	}
	return nil, ErrUnknown
}

// simpleIndex returns the log index of a well-formed token.
func simpleIndex(text string) (index uint64, ok bool) {
	if len(text) < draftLetters+2 || len(text) > draftLetters+21 || text[draftLetters] != '.' {
		return 0, false
	}
	for i := range draftLetters {
		if strings.IndexByte(letters, text[i]) < 0 {
			return 0, false
		}
	}
	digits := text[draftLetters+1:]
	index, err := strconv.ParseUint(digits, 10, 64)
	return index, err == nil && (digits[0] != '0' || digits == "0")
}

// Refused implements Provider. Simple tokens come only from this cluster, so there is no
// misconfiguration to log.
func (s *simple) Refused(*Token, string) {}

// KeyRemovals implements Provider.
func (s *simple) KeyRemovals() <-chan struct{} { return nil }

// Close implements Provider.
func (s *simple) Close() {}
