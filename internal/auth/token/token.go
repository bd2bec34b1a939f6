package token

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
)

var (
	// ErrInvalid is returned for every invalid token: malformed, expired, forgotten or badly
	// signed. The client does not learn which.
	ErrInvalid = errors.New("token: not valid")
	// ErrUnknown is an ErrInvalid that may be temporary: the token is well formed, but this
	// member may not have applied its login yet.
	ErrUnknown = fmt.Errorf("%w: its login is not known here", ErrInvalid)
	// ErrVerifyOnly is returned if there is no key to sign tokens.
	ErrVerifyOnly error = errs.VerifyOnly
)

// Options are the settings of a Provider.
type Options struct {
	// Config is the value of --auth-token. The zero value means simple tokens.
	Config Config
	// TTL is the lifetime of a simple token after its last use. 0 means 300 s.
	TTL time.Duration
	// ClusterID is part of all fingerprints.
	ClusterID uint64
	// Now is the clock. Nil means time.Now.
	Now func() time.Time
	// Logger logs changes of keys, and the reasons for refused JWTs. It may be nil.
	Logger *zap.Logger
}

// Provider issues and validates one kind of token. Its methods are safe for concurrent use, but
// only one goroutine may call Applied and Disabled.
type Provider interface {
	// Draft returns the part of a new token that goes into the raft log with the login. The
	// error is ErrVerifyOnly if Issue would return it.
	Draft() (string, error)
	// Issue returns the token of an applied login. It may compute a signature, which takes
	// milliseconds.
	Issue(Login) (string, error)
	// Applied is called with the applied logins of all members, in log order. Logins that were already in the
	// log at startup are skipped. Applied does not keep the slice.
	Applied([]Login)
	// Disabled is called when authentication was switched off. Simple tokens are then dropped.
	Disabled()
	// Read returns a valid token, or ErrInvalid. After ErrUnknown the caller may try again when
	// this member has applied everything that is committed now. A cached token costs a lookup
	// and allocates nothing.
	Read(token string) (*Token, error)
	// Refused logs the reason why a valid token was refused: UnknownUser, or that of
	// Token.Mismatch. Clients do not learn it.
	Refused(t *Token, reason string)
	// KeyRemovals returns a channel for one receiver. It gets a signal after keys were removed and their tokens
	// are withdrawn. Several removals may share a signal. The channel is nil for simple tokens.
	KeyRemovals() <-chan struct{}
	// Close stops the provider's goroutines and waits for them. It may be called more than
	// once.
	Close()
}

// Login is an applied login.
type Login struct {
	User     string
	Hash     []byte // the user's stored password hash at that entry
	Revision uint64 // the auth revision at that entry
	Draft    string // the result of Draft; empty for none
	// Index is the log index in a simple token. It never decreases from one login to a later
	// one.
	Index uint64
}

// New reads the keys and returns a provider. An error names the option and the file.
func New(o Options) (Provider, error) {
	if o.TTL <= 0 {
		o.TTL = 300 * time.Second
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	if !o.Config.JWT {
		return newSimple(o), nil
	}
	p, err := newSigned(o)
	if err != nil {
		return nil, err // so that the interface is nil, too
	}
	return p, nil
}

// Token is a valid token in memory. Any number of goroutines may use it.
type Token struct {
	// User is the user of the login.
	User string
	// Revision is the auth revision in the token; 0 for none.
	Revision uint64

	text    string // the token itself; empty for a simple one
	cluster uint64
	era     *era
	key     *era // ends when the signing key is removed; for a simple token the same as era

	begins int64        // start of validity; see era.nanos
	ends   atomic.Int64 // end of validity, exclusive; see dropped
	life   int64        // by how much each use extends the token; 0 for not at all
	grain  int64        // added to each extension, so that most uses need not write ends

	print       [16]byte // the fingerprint, if bound
	bound       bool
	anyRevision bool // a token without a fingerprint is valid with any revision

	passed atomic.Pointer[[]byte] // the hash that was found to match print
}

// dropped is the value of Token.ends after a simple token was removed, by expiry or by
// eviction.
const dropped = math.MinInt64

// era is a period in which tokens are valid. The era of a key set ends when the set is
// replaced, and that of a key when the key is removed. For simple tokens it ends when
// authentication is switched off.
type era struct {
	over atomic.Bool
	// removed is closed when the era of a key ends. It is nil in other eras.
	removed chan struct{}
	// start is the origin of the timestamps of simple tokens. Their life is measured with the
	// monotonic clock, so a change of the time of day neither ends nor extends it. start is
	// zero for JWTs, which use Unix time.
	start time.Time
}

// nanos returns now in nanoseconds, as in the fields of a token.
func (e *era) nanos(now time.Time) int64 {
	if e.start.IsZero() {
		return now.UnixNano()
	}
	return int64(now.Sub(e.start))
}

// Good reports whether the token is valid at now, the time of the provider's clock. It extends the lifetime
// of a valid simple token. A token stays invalid once its era has ended, but Read may accept the same text
// with newer keys.
func (t *Token) Good(now time.Time) bool {
	n := t.era.nanos(now)
	if n < t.begins || t.era.over.Load() {
		return false
	}
	for {
		end := t.ends.Load()
		if n >= end {
			return false
		}
		if end-n >= t.life || t.ends.CompareAndSwap(end, n+t.life+t.grain) {
			return true
		}
	}
}

// Withdrawn reports whether the token is invalid regardless of its expiry: the key of a JWT was
// removed, or, for a simple token, authentication was switched off.
func (t *Token) Withdrawn() bool { return t.key.over.Load() }

// KeyRemoved returns a channel that is closed when the key of a JWT is removed. It returns nil
// for a simple token.
func (t *Token) KeyRemoved() <-chan struct{} { return t.key.removed }

// HasCheckedRevision reports whether the token has a revision that Mismatch compares with that of its user. A token of
// another issuer may have none, or an arbitrary one.
func (t *Token) HasCheckedRevision() bool { return t.Revision != 0 && (t.bound || !t.anyRevision) }

// Account has the stored data of a user in one view.
type Account struct {
	Name string
	Hash []byte // the stored password hash; it is not kept
	// Changed is the auth revision of the last change that invalidates the tokens of the user:
	// its creation, a new password, or authentication switched off.
	Changed uint64
}

// Vouches reports whether the token belongs to this account. The token's fingerprint, if any, must match the
// current password. Its revision must be at least a.Changed, unless it has no fingerprint and
// Config.AnyRevision is set.
func (t *Token) Vouches(a Account) bool { return t.Mismatch(a) == "" }

// Mismatch returns the reason why the token does not belong to an account, or "" if it does.
func (t *Token) Mismatch(a Account) string {
	if t.User != a.Name {
		return UnknownUser
	}
	// The fingerprint alone does not show whether the same hash was set again.
	if t.Revision < a.Changed && (t.bound || !t.anyRevision) {
		if t.Revision == 0 {
			return noRevision
		}
		return outdated
	}
	if !t.bound {
		return ""
	}
	if p := t.passed.Load(); p != nil && bytes.Equal(*p, a.Hash) {
		return ""
	}
	now := Fingerprint(t.cluster, a.Name, a.Hash)
	if subtle.ConstantTimeCompare(now[:], t.print[:]) != 1 {
		return otherPassword
	}
	hash := bytes.Clone(a.Hash)
	t.passed.Store(&hash)
	return ""
}

// Fingerprint returns the first 16 bytes of SHA-256 over the cluster ID (8 bytes, big endian),
// the user name and the stored password hash.
func Fingerprint(cluster uint64, user string, hash []byte) [16]byte {
	b := make([]byte, 0, 128)
	b = binary.BigEndian.AppendUint64(b, cluster)
	b = append(b, user...)
	b = append(b, hash...)
	sum := sha256.Sum256(b)
	return [16]byte(sum[:16])
}
