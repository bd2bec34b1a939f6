package token

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Config is the value of --auth-token: "simple", or "jwt" with options, "jwt,key=value,...".
// The zero value means "simple". It implements flag.Value.
type Config struct {
	JWT bool // if false, the other fields are not set

	SignMethod string   // the algorithm of issued tokens, and of tokens for PublicKeys
	PublicKeys []string // PEM files with keys and certificates
	PrivateKey string   // the PEM file of the signing key; for HS* a file with the secret
	// OtherSecrets are files with further secrets for HS*, used only for verification.
	OtherSecrets []string
	KeySet       string        // a JSON file of keys (RFC 7517)
	TTL          time.Duration // lifetime of issued tokens; 0: no expiry, and "exp" is optional
	Issuer       string        // the required "iss"; empty for any
	Audience     string        // a required element of "aud"; empty for none
	// AnyRevision skips the check of the auth revision for tokens without a fingerprint. It is set by
	// check-revision=false.
	AnyRevision bool
	// EndWatches ends a watch stream when the signing key of its token is removed.
	EndWatches bool

	text string
	// ignored has the options that have no effect; see Ignored.
	ignored []string
	older   bool // the Config comes from the older flags, in which each option is a flag of its own
}

const (
	defaultTTL = 5 * time.Minute
	// never is the ttl of tokens that do not expire.
	never = "never"
	// maxKeys limits the keys, and so the signature checks for one token.
	maxKeys = 16
)

// signMethods has the supported algorithms. "none" is not one of them.
var signMethods = strings.Fields("RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 HS256 HS384 HS512 EdDSA")

// optionNames has the options of jwt.
var optionNames = strings.Fields("sign-method pub-key priv-key other-secret ttl jwks issuer audience check-revision end-watches")

// Parse parses a value of --auth-token. It opens no file.
func Parse(spec string) (Config, error) {
	kind, rest, more := strings.Cut(spec, ",")
	switch kind {
	case "simple":
		if more {
			return Config{text: spec, ignored: strings.Split(Shown(rest), ",")}, nil
		}
		return Config{text: spec}, nil
	case "jwt":
	default:
		return Config{}, fmt.Errorf("%q is not a kind of token: it must be simple or jwt", ShownPath(kind))
	}
	c := Config{JWT: true, TTL: defaultTTL, text: spec}
	seen := map[string]bool{}
	for more {
		var option string
		option, rest, more = strings.Cut(rest, ",")
		name, value, _ := strings.Cut(option, "=")
		switch {
		case option == "pub-key=" || option == "priv-key=" || option == "ttl=" || name == "ttl" && isZero(value):
			c.ignored = append(c.ignored, option)
			continue
		case value == "":
			return Config{}, fmt.Errorf("option %q is not of the form name=value", ShownPath(option))
		case seen[name] && name != "pub-key" && name != "other-secret":
			return Config{}, fmt.Errorf("option %s is there twice", name)
		}
		seen[name] = true
		if err := c.set(name, value); err != nil {
			return Config{}, err
		}
	}
	if c.sharesSecret() && c.PrivateKey != "" && len(c.PublicKeys) > 0 {
		c.PublicKeys, c.ignored = nil, append(c.ignored, "pub-key")
	}
	return c, c.check()
}

// Ignored returns the options that upstream accepts and that have no effect, such as the "ttl=" of a template.
// The caller must not change the slice.
func (c *Config) Ignored() []string { return c.ignored }

// isZero reports whether a text is a duration of 0.
func isZero(text string) bool {
	d, err := time.ParseDuration(text)
	return err == nil && d == 0
}

func (c *Config) set(name, value string) (err error) {
	switch name {
	case "sign-method":
		c.SignMethod = value
	case "pub-key":
		c.PublicKeys = append(c.PublicKeys, value)
	case "priv-key":
		c.PrivateKey = value
	case "other-secret":
		c.OtherSecrets = append(c.OtherSecrets, value)
	case "jwks":
		c.KeySet = value
	case "issuer":
		c.Issuer = value
	case "audience":
		c.Audience = value
	case "ttl":
		c.TTL, err = parseTTL(value)
	case "check-revision":
		c.AnyRevision, err = value == "false", checkBool(name, value)
	case "end-watches":
		c.EndWatches, err = value == "true", checkBool(name, value)
	default:
		return fmt.Errorf("option %q is not known: there are %s", ShownPath(name), strings.Join(optionNames, ", "))
	}
	return err
}

func checkBool(name, value string) error {
	if value != "true" && value != "false" {
		return fmt.Errorf("%s is %q; it must be true or false", name, value)
	}
	return nil
}

func parseTTL(value string) (time.Duration, error) {
	if value == never {
		return 0, nil
	}
	d, err := time.ParseDuration(value)
	if err != nil || d < time.Second {
		return 0, fmt.Errorf("ttl is %q; it must be a duration of 1s or more, or %s for tokens that do not expire", value, never)
	}
	return d, nil
}

// sharesSecret reports whether the same secret signs and verifies.
func (c *Config) sharesSecret() bool { return strings.HasPrefix(c.SignMethod, "HS") }

// check refuses invalid combinations of options.
func (c *Config) check() error {
	switch {
	case c.SignMethod != "" && !slices.Contains(signMethods, c.SignMethod):
		return fmt.Errorf("%s is %q; it must be one of %s", c.option("sign-method"), c.SignMethod, strings.Join(signMethods, ", "))
	case len(c.PublicKeys) == 0 && c.PrivateKey == "" && c.KeySet == "":
		return fmt.Errorf("jwt needs a key: %s, %s or jwks", c.option("pub-key"), c.option("priv-key"))
	case c.SignMethod == "" && (len(c.PublicKeys) > 0 || c.PrivateKey != ""):
		return fmt.Errorf("%s is needed beside %s and %s", c.option("sign-method"), c.option("pub-key"), c.option("priv-key"))
	case c.sharesSecret() && (len(c.PublicKeys) > 0 || c.KeySet != ""):
		return fmt.Errorf("%s signs with the secret of %s, without %s or jwks", c.SignMethod, c.option("priv-key"), c.option("pub-key"))
	case !c.sharesSecret() && len(c.OtherSecrets) > 0:
		return fmt.Errorf("other-secret is for the methods HS256, HS384 and HS512; other keys are in %s", c.option("pub-key"))
	case len(c.OtherSecrets) >= maxKeys:
		return fmt.Errorf("there are %d times other-secret, and %d at most", len(c.OtherSecrets), maxKeys-1)
	case len(c.PublicKeys) > maxKeys:
		return fmt.Errorf("there are %d times %s, and %d at most", len(c.PublicKeys), c.option("pub-key"), maxKeys)
	}
	return nil
}

// option returns the name of an option as the user wrote it: an option of --auth-token, or one of the older flags.
func (c *Config) option(name string) string {
	if c.older {
		return "--auth-jwt-" + name
	}
	return name
}

// Set implements flag.Value.
func (c *Config) Set(spec string) error {
	parsed, err := Parse(spec)
	if err == nil {
		*c = parsed
	}
	return err
}

// String implements flag.Value. It returns the text from which c was parsed, after Shown.
func (c *Config) String() string {
	if c.text == "" {
		return "simple"
	}
	return Shown(c.text)
}

// Older has the flags that were used before --auth-token: --auth-token-type,
// --auth-jwt-sign-method, --auth-jwt-pub-key and --auth-jwt-priv-key.
type Older struct {
	Type, SignMethod, PublicKey, PrivateKey string
}

// Config converts the flags. Errors name the flag.
func (o Older) Config() (Config, error) {
	keys := o.SignMethod != "" || o.PublicKey != "" || o.PrivateKey != ""
	switch o.Type {
	case "", "simple":
		if keys {
			return Config{}, errors.New("--auth-jwt-sign-method, --auth-jwt-pub-key and --auth-jwt-priv-key need --auth-token-type jwt")
		}
		return Config{}, nil
	case "jwt":
	default:
		return Config{}, fmt.Errorf("--auth-token-type is %q; it must be simple or jwt", o.Type)
	}
	c := Config{JWT: true, SignMethod: o.SignMethod, PrivateKey: o.PrivateKey, TTL: defaultTTL, older: true}
	c.text = "jwt,sign-method=" + o.SignMethod
	if o.PublicKey != "" {
		c.PublicKeys = []string{o.PublicKey}
		c.text += ",pub-key=" + o.PublicKey
	}
	if o.PrivateKey != "" {
		c.text += ",priv-key=" + o.PrivateKey
	}
	return c, c.check()
}
