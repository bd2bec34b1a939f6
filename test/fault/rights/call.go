package rights

import (
	"fmt"
	"math"
)

// Never is the time of an event that has not happened.
const Never = math.MaxInt64 / 4

// Span is the time in which a permission or a password is valid. Times are in nanoseconds since
// a common origin.
type Span struct {
	Asked int64 // when it was requested; not valid before this time
	Given int64 // when the request was acknowledged, or Never; certainly valid from this time until Taken
	Taken int64 // when its removal was requested, or Never
	Gone  int64 // when the removal was acknowledged, or Never; not valid after this time
}

// Open returns the span of a permission or password that is being requested at the given time.
func Open(now int64) Span { return Span{Asked: now, Given: Never, Taken: Never, Gone: Never} }

// must reports whether the permission or password is certainly valid throughout [from, to].
func (s *Span) must(from, to int64) bool { return s.Given <= from && to <= s.Taken }

// Right is a permission of a user under a prefix.
type Right struct {
	User, Area  string
	Read, Write bool
	Span
}

// Password is a past or present password of a user.
type Password struct {
	User, Text string
	Span
}

// Kind is the kind of a call.
type Kind int

const (
	Put   Kind = iota
	Get        // a linearizable read
	Stale      // a serializable read
	Login
)

// Outcome is what a client knows about the effect of a call.
type Outcome int

const (
	Unknown  Outcome = iota // it may have had an effect, or may have one later
	Answered                // it was executed
	Denied                  // permission was denied
	Stranger                // the password or the token was refused
)

// Call is a call of a user.
type Call struct {
	Kind           Kind
	User, Password string // Password was used to obtain the token
	Area           string
	Value          string // of a Put; each is unique
	// Since is the time of the login call for the token. Lasting means that the token is valid
	// as long as its password.
	Since   int64
	Lasting bool

	Call, Return int64 // Return is Never if the outcome is unknown
	Outcome      Outcome
	Revision     int64 // of an answered Put
	At           string
}

// writes reports whether the call needs a write permission; otherwise it needs a read
// permission.
func (c *Call) writes() bool { return c.Kind == Put }

func (c *Call) String() string {
	what := [...]string{"put", "get", "serializable get", "login"}[c.Kind]
	end := [...]string{"end unknown", "answered", "denied", "taken for a stranger"}[c.Outcome]
	s := fmt.Sprintf("%s of %s (%s) %s %s at %s, called at %.6f s, %s", what, c.User, c.Password, c.Area, c.Value, c.At, seconds(c.Call), end)
	if c.Outcome != Unknown {
		s += fmt.Sprintf(" at %.6f s", seconds(c.Return))
	}
	if c.Revision != 0 {
		s += fmt.Sprintf(", revision %d", c.Revision)
	}
	return s
}

func (s Span) String() string {
	return fmt.Sprintf("asked for at %s, given at %s, taken at %s, gone at %s", moment(s.Asked), moment(s.Given), moment(s.Taken), moment(s.Gone))
}

func (r *Right) String() string {
	return fmt.Sprintf("%s in %s, read %t, write %t: %v", r.User, r.Area, r.Read, r.Write, r.Span)
}

func (p *Password) String() string { return fmt.Sprintf("%s by %s: %v", p.User, p.Text, p.Span) }

func seconds(t int64) float64 { return float64(t) / 1e9 }

func moment(t int64) string {
	if t == Never {
		return "no time"
	}
	return fmt.Sprintf("%.6f s", seconds(t))
}
