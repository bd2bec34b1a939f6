package token

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"github.com/golang-jwt/jwt/v5"
)

// keySet has the keys in use, and caches for them. It does not change; a new one replaces it.
type keySet struct {
	keys    []key
	signer  *key // the element of keys that matches private
	private any  // the private key; nil if this member issues no tokens

	era     *era
	known   *memory
	refused *refusals
}

// key verifies signatures of one algorithm.
type key struct {
	id     string // its thumbprint, the "kid" of issued tokens
	name   string // the "kid" of its entry in a JSON file; empty for none
	method jwt.SigningMethod
	public any  // for HS* the secret
	era    *era // ends when the key is removed
}

// newKeySet creates a set from the keys of the files.
func newKeySet(keys []key, signer int, private any) *keySet {
	s := &keySet{keys: keys, private: private, era: &era{}, known: newMemory(), refused: &refusals{}}
	for i := range s.keys {
		s.keys[i].era = &era{removed: make(chan struct{})}
	}
	if private != nil {
		s.signer = &s.keys[signer]
	}
	return s
}

// mayVerify reports whether there is a key for a token with this header.
func (s *keySet) mayVerify(h header) bool {
	return slices.ContainsFunc(s.candidates(h), func(k bool) bool { return k })
}

// candidates marks the keys for a token with this header. A known kid selects its key. An unknown
// kid selects the keys without a name, such as those from PEM files. Without a kid, all keys are
// candidates. In each case the key's algorithm must be that of the header.
func (s *keySet) candidates(h header) []bool {
	known := h.kid != "" && slices.ContainsFunc(s.keys, func(k key) bool { return k.answersTo(h.kid) })
	may := make([]bool, len(s.keys))
	for i, k := range s.keys {
		switch {
		case k.method.Alg() != h.alg:
		case known:
			may[i] = k.answersTo(h.kid)
		default:
			may[i] = h.kid == "" || k.name == ""
		}
	}
	return may
}

func (k *key) answersTo(kid string) bool { return k.id == kid || k.name == kid }

// verify returns the key that has made the signature, or nil.
func (s *keySet) verify(h header, p parts) *key {
	for i, may := range s.candidates(h) {
		if may && s.keys[i].method.Verify(p.signed, p.signature, s.keys[i].public) == nil {
			return &s.keys[i]
		}
	}
	return nil
}

// keep carries over the era of each key that is also in the previous set.
func (s *keySet) keep(before *keySet) {
	for i := range s.keys {
		if at := slices.IndexFunc(before.keys, s.keys[i].same); at >= 0 {
			s.keys[i].era = before.keys[at].era
		}
	}
}

// end marks the era of the set as over, and also the era of each key that is not in the next set. It reports
// whether there is such a key.
func (s *keySet) end(next *keySet) (removed bool) {
	s.era.over.Store(true)
	for _, k := range s.keys {
		// If a key is in the set twice, both entries may have the same era.
		if !slices.ContainsFunc(next.keys, k.same) && !k.era.over.Swap(true) {
			close(k.era.removed)
			removed = true
		}
	}
	return removed
}

// same reports whether two sets accept and sign the same tokens.
func (s *keySet) same(o *keySet) bool {
	if (s.signer == nil) != (o.signer == nil) || s.signer != nil && !s.signer.same(*o.signer) {
		return false
	}
	return slices.EqualFunc(s.keys, o.keys, func(a, b key) bool { return a.same(b) })
}

func (k *key) same(o key) bool {
	return k.id == o.id && k.name == o.name && k.method.Alg() == o.method.Alg()
}

// largestRSA limits the work of a verification to 16 times that of 2,048 bits.
const largestRSA = 8192

// publicKey creates a key for one algorithm, which must fit the public key.
func publicKey(public any, name, alg string) (key, error) {
	k := key{name: name, method: jwt.GetSigningMethod(alg), public: public}
	kind := ""
	switch p := public.(type) {
	case *rsa.PublicKey:
		if bits := p.N.BitLen(); bits < 1024 || bits > largestRSA {
			return k, fmt.Errorf("it is an RSA key of %d bits; there may be %d to %d", bits, 1024, largestRSA)
		}
		if p.N.Bit(0) == 0 || p.E < 3 || p.E%2 == 0 { // crypto/rsa would refuse each signature
			return k, errors.New("it is a damaged RSA key: its modulus and its exponent must be odd and above 1")
		}
		switch k.method.(type) {
		case *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS:
		default:
			kind = "an RSA key"
		}
		k.id = thumbprint(`{"e":"%s","kty":"RSA","n":"%s"}`, big.NewInt(int64(p.E)).Bytes(), p.N.Bytes())
	case *ecdsa.PublicKey:
		m, ok := k.method.(*jwt.SigningMethodECDSA)
		if !ok || m.CurveBits != p.Curve.Params().BitSize {
			kind = "a key on the curve " + p.Curve.Params().Name
		}
		point, err := p.Bytes()
		if err != nil {
			return k, err
		}
		half := len(point) / 2 // after the first byte
		k.id = thumbprint(`{"crv":"`+p.Curve.Params().Name+`","kty":"EC","x":"%s","y":"%s"}`, point[1:1+half], point[1+half:])
	case ed25519.PublicKey:
		if _, ok := k.method.(*jwt.SigningMethodEd25519); !ok {
			kind = "an Ed25519 key"
		}
		k.id = thumbprint(`{"crv":"Ed25519","kty":"OKP","x":"%s"}`, p)
	default:
		return k, errors.New("it is a key of a kind that signs no tokens")
	}
	if kind != "" {
		return k, fmt.Errorf("it is %s, which does not sign with %s", kind, alg)
	}
	return k, nil
}

// secretKey creates a key from a shared secret. Its ID is a truncated HMAC, so it reveals no more about the
// secret than a signature does.
func secretKey(secret []byte, alg string) key {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("etcd token key id"))
	return key{id: base64.RawURLEncoding.EncodeToString(mac.Sum(nil)[:16]), method: jwt.GetSigningMethod(alg), public: secret}
}

// thumbprint returns the thumbprint of a key (RFC 7638). form is its JSON with placeholders for
// the numbers, which are encoded in base64.
func thumbprint(form string, numbers ...[]byte) string {
	texts := make([]any, len(numbers))
	for i, n := range numbers {
		texts[i] = base64.RawURLEncoding.EncodeToString(n)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, form, texts...))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// signs checks that the private key belongs to the public one.
func (k *key) signs(private any) error {
	const probe = "a probe"
	signature, err := k.method.Sign(probe, private)
	if err == nil {
		err = k.method.Verify(probe, signature, k.public)
	}
	return err
}

// defaultAlg returns the algorithm of a key that does not name one: the configured algorithm if it fits the
// key, and otherwise the default for the key's type and curve.
func defaultAlg(public any, configured string) string {
	switch p := public.(type) {
	case *rsa.PublicKey:
		switch jwt.GetSigningMethod(configured).(type) {
		case *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS:
			return configured
		}
		return "RS256"
	case *ecdsa.PublicKey:
		switch p.Curve {
		case elliptic.P384():
			return "ES384"
		case elliptic.P521():
			return "ES512"
		}
		return "ES256"
	}
	return "EdDSA"
}
