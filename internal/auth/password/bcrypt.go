package password

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/crypto/blowfish" //lint:ignore SA1019 bcrypt is defined by it, and the bcrypt package uses it, too
)

// This file computes bcrypt (Provos and Mazières, "A Future-Adaptable Password Scheme", USENIX
// 1999) with a pause after each round. The bcrypt package of golang.org/x/crypto computes a hash
// without a break: it cannot be cancelled, and while it runs the slowest reads take three times as
// long. Both implementations produce the same hashes.

const (
	saltBytes   = 16
	digestBytes = 23
)

const alphabet = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

// encoding is the base64 variant of bcrypt.
var encoding = base64.NewEncoding(alphabet).WithPadding(base64.NoPadding)

// magic is the text that bcrypt encrypts.
const magic = "OrpheanBeholderScryDoubt"

// format returns a hash as it is stored.
func format(cost int, salt, digest []byte) []byte {
	return fmt.Appendf(nil, "$2a$%02d$%s%s", cost, encoding.EncodeToString(salt), encoding.EncodeToString(digest))
}

// parse splits a stored hash: "$2a$10$", then salt and digest in base64. It returns the digest
// as it is stored.
func parse(hash []byte) (cost int, salt, digest []byte, ok bool) {
	const version, salted, digested = 7, 22, 31
	if len(hash) != version+salted+digested {
		return 0, nil, nil, false
	}
	for _, c := range hash[version:] { // the decoder ignores line ends
		if !strings.ContainsRune(alphabet, rune(c)) {
			return 0, nil, nil, false
		}
	}
	cost, err := bcrypt.Cost(hash)
	if err != nil {
		return 0, nil, nil, false
	}
	salt, err = encoding.DecodeString(string(hash[version : version+salted]))
	return cost, salt, hash[version+salted:], err == nil && len(salt) == saltBytes
}

// generate returns a new hash of a password. It calls pause after each round, and stops if pause returns an error.
func generate(password []byte, cost int, pause func() error) ([]byte, error) {
	salt := make([]byte, saltBytes)
	rand.Read(salt) // never fails
	d, err := digest(password, cost, salt, pause)
	if err != nil {
		return nil, err
	}
	return format(cost, salt, d), nil
}

// matches reports whether a hash is that of a password. It calls pause after each round, and stops
// if pause returns an error.
func matches(hash, password []byte, pause func() error) (bool, error) {
	cost, salt, want, ok := parse(hash)
	if !ok {
		return false, nil
	}
	d, err := digest(password, cost, salt, pause)
	if err != nil {
		return false, err
	}
	return subtle.ConstantTimeCompare([]byte(encoding.EncodeToString(d)), want) == 1, nil
}

func digest(password []byte, cost int, salt []byte, pause func() error) ([]byte, error) {
	key := append(password[:len(password):len(password)], 0)
	c, err := blowfish.NewSaltedCipher(key, salt)
	if err != nil {
		return nil, err
	}
	for range uint64(1) << cost {
		blowfish.ExpandKey(key, c)
		blowfish.ExpandKey(salt, c)
		if err := pause(); err != nil {
			return nil, err
		}
	}
	text := []byte(magic)
	for at := 0; at < len(text); at += blowfish.BlockSize {
		for range 64 {
			c.Encrypt(text[at:], text[at:])
		}
	}
	return text[:digestBytes], nil
}
