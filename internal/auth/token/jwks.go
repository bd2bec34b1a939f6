package token

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
)

// jwk is one key of a JSON web key set, RFC 7517 and 7518.
type jwk struct {
	Kty    string   `json:"kty"`
	Use    string   `json:"use"`
	KeyOps []string `json:"key_ops"`
	Alg    string   `json:"alg"`
	Kid    string   `json:"kid"`
	Crv    string   `json:"crv"`
	N      string   `json:"n"`
	E      string   `json:"e"`
	X      string   `json:"x"`
	Y      string   `json:"y"`
}

// parseKeySet returns the keys of a set that verify signatures. Other keys are skipped (RFC 7517,
// section 5). The result ignored has the reason for each malformed or unusable key. Keys for other
// uses, or of an unsupported type or algorithm, are skipped silently. It is an error if no key is
// left. The parameter configured is passed to defaultAlg for keys that name no algorithm.
func parseKeySet(data []byte, configured string) (keys []key, ignored []string, err error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
		Kty  any               `json:"kty"` // only a single key has it
	}
	err = json.Unmarshal(data, &set)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok { // its text has a character of the file, which may be a secret
		line := 1 + bytes.Count(data[:min(int(syntax.Offset), len(data))], []byte("\n"))
		return nil, nil, fmt.Errorf("it is not a JSON web key set: invalid JSON in line %d", line)
	}
	if err != nil || set.Keys == nil && set.Kty != nil {
		return nil, nil, errors.New(`it is not a JSON web key set: expected {"keys": [...]}`)
	}
	for i, raw := range set.Keys {
		k, ok, err := parseKey(raw, configured)
		if err != nil {
			ignored = append(ignored, fmt.Sprintf("key %d %v", i, err))
			continue
		}
		if !ok {
			continue
		}
		if keys = append(keys, k); len(keys) > maxKeys {
			return nil, nil, fmt.Errorf("it holds more than %d keys", maxKeys)
		}
	}
	if len(keys) == 0 {
		err := errors.New("there is no public key in it that verifies signatures")
		if len(ignored) > 0 {
			err = fmt.Errorf("%w: %s", err, ignored[0])
		}
		return nil, nil, err
	}
	return keys, ignored, nil
}

// parseKey parses one key of a set. ok is false, without an error, if the key is for another use or
// has an unsupported type or algorithm.
func parseKey(raw []byte, configured string) (k key, ok bool, err error) {
	var j jwk
	if err := json.Unmarshal(raw, &j); err != nil {
		return k, false, errors.New("is not a JSON web key")
	}
	if !j.verifies() {
		return k, false, nil
	}
	public, err := j.public()
	if err == nil {
		k, err = publicKey(public, j.Kid, cmp.Or(canonicalMethod(j.Alg), defaultAlg(public, configured)))
	}
	if err != nil {
		return k, false, fmt.Errorf("(kid %q): %w", shortened(j.Kid), err)
	}
	return k, true, nil
}

// shortened returns the beginning of a name from a file, for a log line.
func shortened(name string) string {
	const most = 64
	return name[:min(len(name), most)]
}

// canonicalMethod returns the name of an algorithm in signMethods. In RFC 9864, "Ed25519" is
// the name for EdDSA with that curve.
func canonicalMethod(alg string) string {
	if alg == "Ed25519" {
		return "EdDSA"
	}
	return alg
}

// verifies reports whether the key is a public key for signatures, of a known type and
// algorithm.
func (j *jwk) verifies() bool {
	switch {
	case j.Use != "" && j.Use != "sig":
		return false
	case len(j.KeyOps) > 0 && !slices.Contains(j.KeyOps, "verify"):
		return false
	case j.Alg != "" && (j.Alg[0] == 'H' || !slices.Contains(signMethods, canonicalMethod(j.Alg))):
		return false
	}
	switch j.Kty {
	case "RSA":
		return true
	case "EC":
		return j.curve() != nil
	case "OKP":
		return j.Crv == "Ed25519"
	}
	return false
}

func (j *jwk) curve() elliptic.Curve {
	switch j.Crv {
	case "P-256":
		return elliptic.P256()
	case "P-384":
		return elliptic.P384()
	case "P-521":
		return elliptic.P521()
	}
	return nil
}

func (j *jwk) public() (any, error) {
	switch j.Kty {
	case "RSA":
		n, err := number("n", j.N)
		if err != nil {
			return nil, err
		}
		e, err := number("e", j.E)
		if err != nil {
			return nil, err
		}
		exponent := new(big.Int).SetBytes(e)
		if !exponent.IsInt64() || exponent.Int64() < 2 || exponent.Int64() > 1<<31-1 {
			return nil, errors.New("e is not an exponent between 2 and 2147483647")
		}
		return &rsa.PublicKey{N: new(big.Int).SetBytes(n), E: int(exponent.Int64())}, nil
	case "EC":
		x, err := number("x", j.X)
		if err != nil {
			return nil, err
		}
		y, err := number("y", j.Y)
		if err != nil {
			return nil, err
		}
		size := (j.curve().Params().BitSize + 7) / 8
		if len(x) != size || len(y) != size {
			return nil, fmt.Errorf("x and y must have %d bytes each", size)
		}
		point := slices.Concat([]byte{4}, x, y)
		p, err := ecdsa.ParseUncompressedPublicKey(j.curve(), point)
		if err != nil {
			return nil, errors.New("x and y are no point on the curve")
		}
		return p, nil
	}
	x, err := number("x", j.X)
	if err != nil {
		return nil, err
	}
	if len(x) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("x must have %d bytes", ed25519.PublicKeySize)
	}
	return ed25519.PublicKey(x), nil
}

func number(name, text string) ([]byte, error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) == 0 {
		return nil, fmt.Errorf("%s is missing, or not base64url", name)
	}
	return b, nil
}
