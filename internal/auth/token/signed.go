package token

import (
	"encoding/base64"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.uber.org/zap"
)

// signed is the Provider for JSON web tokens (RFC 7519).
type signed struct {
	config  Config
	cluster uint64
	now     func() time.Time
	logger  *zap.Logger

	set      atomic.Pointer[keySet] // the keys in use
	removals chan struct{}          // capacity 1; see KeyRemovals
	reasons  reasons

	follow struct { // the last state of the files, for routineFollow
		sync.Mutex
		seen      [32]byte
		contents  contents
		complaint string
	}
	stop    chan struct{}
	stopped sync.WaitGroup
	close   sync.Once
}

func newSigned(o Options) (*signed, error) {
	p := &signed{config: o.Config, cluster: o.ClusterID, now: o.Now, logger: o.Logger}
	p.removals, p.stop = make(chan struct{}, 1), make(chan struct{})
	files := p.config.read()
	p.follow.seen = files.digest()
	loaded, err := p.config.load(files)
	if err != nil {
		return nil, p.config.named(err)
	}
	set := loaded.keySet()
	p.follow.contents = loaded
	p.set.Store(set)
	p.reasons.logger = o.Logger
	p.warnIgnored(loaded)
	p.logger.Info("loaded token keys", p.describe(set)...)
	p.stopped.Go(p.routineFollow)
	return p, nil
}

// Draft implements Provider.
func (p *signed) Draft() (string, error) {
	if p.set.Load().private == nil {
		return "", ErrVerifyOnly
	}
	return "", nil
}

// Issue implements Provider.
func (p *signed) Issue(l Login) (string, error) {
	set := p.set.Load()
	if set.private == nil {
		return "", ErrVerifyOnly
	}
	now := p.now()
	print := Fingerprint(p.cluster, l.User, l.Hash)
	claims := jwt.MapClaims{
		"username": l.User,
		"revision": l.Revision,
		"pwf":      base64.RawURLEncoding.EncodeToString(print[:]),
		"iat":      now.Unix(),
	}
	if p.config.TTL > 0 {
		// Rounded up to whole seconds.
		claims["exp"] = now.Add(p.config.TTL).Add(time.Second - 1).Unix()
	}
	if p.config.Issuer != "" {
		claims["iss"] = p.config.Issuer
	}
	if p.config.Audience != "" {
		claims["aud"] = p.config.Audience
	}
	t := jwt.NewWithClaims(set.signer.method, claims)
	t.Header["kid"] = set.signer.id
	text, err := t.SignedString(set.private)
	if err != nil {
		return "", fmt.Errorf("token: sign: %w", err)
	}
	if len(text) > longest { // Read would refuse it; JSON needs up to six bytes for a byte of the name
		return "", fmt.Errorf("token: the user name is too long: its token would have %d bytes; the maximum is %d", len(text), longest)
	}
	return text, nil
}

// Applied implements Provider. JWTs need no memory of their logins.
func (p *signed) Applied([]Login) {}

// Disabled implements Provider.
func (p *signed) Disabled() {}

// Read implements Provider.
func (p *signed) Read(text string) (*Token, error) {
	now := p.now()
	switch {
	case len(text) > longest:
		p.reasons.log(now, tooLong)
		return nil, ErrInvalid
	case len(text) < shortest:
		p.reasons.log(now, noJWT)
		return nil, ErrInvalid
	}
	for {
		set := p.set.Load()
		t := set.known.get(text)
		if t == nil {
			t = p.verify(set, text, now)
		}
		switch {
		case t != nil && t.Good(now):
			return t, nil
		case !set.era.over.Load():
			if t != nil && now.UnixNano() < t.begins {
				p.reasons.log(now, notYet, zap.String("user-name", shortened(t.User)))
			}
			return nil, ErrInvalid
		}
		// The keys were replaced meanwhile, so the token is checked with the new ones.
	}
}

// verify checks a token that is not cached. It returns nil if the token is not valid for set.
func (p *signed) verify(set *keySet, text string, now time.Time) *Token {
	if set.refused.has(text, now) {
		return nil
	}
	parts, ok := split(text)
	if !ok {
		p.reasons.log(now, noJWT)
		return nil
	}
	head, ok := readHeader(parts.header)
	if !ok {
		p.reasons.log(now, noJWT)
		return nil
	}
	named := []zap.Field{zap.String("alg", shortened(head.alg))}
	if !strings.HasPrefix(head.alg, "HS") { // the ID of a secret would help to guess it
		named = append(named, zap.String("kid", shortened(head.kid)))
	}
	if !set.mayVerify(head) {
		p.reasons.log(now, noKey, named...)
		return nil
	}
	c, ok := readClaims(parts.claims)
	if !ok {
		p.reasons.log(now, badClaims, named...)
		return nil
	}
	if reason := p.config.refusal(c, now); reason != "" {
		p.reasons.log(now, reason, named...)
		return nil
	}
	signer := set.verify(head, parts)
	if signer == nil {
		set.refused.put(text, now)
		p.reasons.log(now, badSignature, named...)
		return nil
	}
	t := &Token{
		User: c.user, Revision: c.revision, cluster: p.cluster, era: set.era, key: signer.era,
		begins: c.begins, print: c.print, bound: c.bound, anyRevision: p.config.AnyRevision,
	}
	t.ends.Store(c.ends)
	set.known.put(text, t)
	return t
}

// refusal returns the reason to refuse a token for its claims, or "" if they are acceptable. It
// ignores "nbf", so that a token that is not valid yet can be cached.
func (c *Config) refusal(claimed claims, now time.Time) string {
	switch {
	case claimed.user == "":
		return noUsername
	case !claimed.expires && c.TTL > 0:
		return noExpiry
	case claimed.ends <= now.UnixNano():
		return expired
	case c.Issuer != "" && claimed.issuer != c.Issuer:
		return otherIssuer
	case c.Audience != "" && !claimed.isFor(c.Audience):
		return otherReader
	}
	return ""
}

// Refused implements Provider.
func (p *signed) Refused(t *Token, reason string) {
	p.reasons.log(p.now(), reason, zap.String("user-name", shortened(t.User)))
}

// KeyRemovals implements Provider.
func (p *signed) KeyRemovals() <-chan struct{} { return p.removals }

// Close implements Provider.
func (p *signed) Close() {
	p.close.Do(func() { close(p.stop) })
	p.stopped.Wait()
}
