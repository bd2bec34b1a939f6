package token

import (
	"bytes"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"etcd.alt/internal/cert"
)

// leastSecret is the minimal size of a secret, in bytes.
const leastSecret = 16

func (c *Config) loadSecret(files reading, option, path string) ([]byte, error) {
	fail := c.failure(option, path)
	secret, err := files.get(path)
	switch {
	case err != nil:
		return nil, fail(err)
	case len(secret) == 0:
		return nil, fail(errors.New("it is empty"))
	case len(secret) < leastSecret:
		return nil, fail(fmt.Errorf("it has %d bytes; a secret of fewer than %d could be guessed", len(secret), leastSecret))
	case len(bytes.TrimSpace(secret)) == 0:
		return nil, fail(errors.New("it has only white space, which could be guessed"))
	}
	if kind := publicKind(cert.WithoutBOM(secret)); kind != "" {
		return nil, fail(fmt.Errorf("it holds a %s, which is no secret to sign with %s", kind, c.SignMethod))
	}
	return secret, nil
}

// publicKind returns the kind of a public key or certificate, as PEM, DER, a line of OpenSSH or a JSON web key set, or
// "" for other data. A public key or certificate may be known to anyone, so it must not be used as
// a secret.
func publicKind(data []byte) string {
	const key, certificate = "PUBLIC KEY", "CERTIFICATE"
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		switch {
		case strings.HasSuffix(block.Type, key), block.Type == certificate:
			return block.Type
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			return ""
		}
	}
	if _, err := x509.ParsePKIXPublicKey(data); err == nil {
		return key
	}
	if _, err := x509.ParsePKCS1PublicKey(data); err == nil {
		return key
	}
	if _, err := x509.ParseCertificate(data); err == nil {
		return certificate
	}
	if bytes.HasPrefix(data, []byte("ssh-")) || bytes.HasPrefix(data, []byte("ecdsa-sha2-")) {
		return key
	}
	if _, _, err := parseKeySet(data, ""); err == nil {
		return "set of public keys"
	}
	return ""
}

// withoutBlock returns the error for a file in which no PEM block can be decoded.
func withoutBlock(data []byte) error {
	if cert.IsPEM(string(data)) {
		return errors.New("its PEM block is incomplete, indented or in base64, or lacks a line end")
	}
	return errors.New("there is no PEM block in it")
}

// publicFile is the content of a file of public keys.
type publicFile struct {
	keys   []key
	cut    bool // a block is incomplete
	unused bool // the certificates after the first one are not its chain of issuers
}

// loadPublic parses a PEM file with public keys and certificates. Only the key of the first certificate counts,
// because the others are usually its issuers.
func (c *Config) loadPublic(files reading, path string) (file publicFile, err error) {
	fail := c.failure("pub-key", path)
	data, err := files.get(path)
	if err != nil {
		return file, fail(err)
	}
	data = cert.WithoutBOM(data)
	var chain []*x509.Certificate
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		later := len(chain) > 0
		if block.Type == "CERTIFICATE" && len(chain) < maxKeys {
			if one, err := x509.ParseCertificate(block.Bytes); err == nil {
				chain = append(chain, one)
			}
		}
		if later && !strings.HasSuffix(block.Type, "PUBLIC KEY") {
			continue
		}
		public, err := parsePublic(block)
		if err != nil {
			return file, fail(err)
		}
		k, err := publicKey(public, "", c.SignMethod)
		if err != nil {
			return file, fail(err)
		}
		if file.keys = append(file.keys, k); len(file.keys) > maxKeys {
			return file, fail(fmt.Errorf("it holds more than %d keys", maxKeys))
		}
	}
	if len(file.keys) == 0 {
		return file, fail(withoutBlock(data))
	}
	file.cut, file.unused = cert.CutShort(data), !isChain(chain)
	return file, nil
}

// isChain reports whether each certificate after the first has signed the one before it.
func isChain(all []*x509.Certificate) bool {
	for i := 1; i < len(all); i++ {
		if c := all[i-1]; all[i].CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) != nil {
			return false
		}
	}
	return true
}

func parsePublic(block *pem.Block) (any, error) {
	switch block.Type {
	case "PUBLIC KEY", "RSA PUBLIC KEY":
		// Some programs confuse the two labels.
		if public, err := x509.ParsePKCS1PublicKey(block.Bytes); err == nil {
			return public, nil
		}
		return x509.ParsePKIXPublicKey(block.Bytes)
	case "CERTIFICATE":
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		return cert.PublicKey, nil
	}
	return nil, fmt.Errorf("it holds a %s, not a public key", block.Type)
}

// loadPrivate parses the private key and derives the public one.
func (c *Config) loadPrivate(files reading) (k key, private crypto.Signer, err error) {
	fail := c.failure("priv-key", c.PrivateKey)
	data, err := files.get(c.PrivateKey)
	if err != nil {
		return k, nil, fail(err)
	}
	if private, err = parsePrivate(cert.WithoutBOM(data)); err != nil {
		return k, nil, fail(err)
	}
	if k, err = publicKey(private.Public(), "", c.SignMethod); err != nil {
		return k, nil, fail(err)
	}
	if err := k.signs(private); err != nil {
		return k, nil, fail(fmt.Errorf("it cannot sign with %s: %w", c.SignMethod, err))
	}
	return k, private, nil
}

// parsePrivate returns the first key of a PEM file.
func parsePrivate(data []byte) (crypto.Signer, error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		switch {
		case block.Type == "EC PARAMETERS":
			continue // openssl writes them before the key
		case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
			return nil, errors.New("it is encrypted; write the key without a passphrase: openssl pkey -in FILE -out NEW")
		case block.Type == "OPENSSH PRIVATE KEY":
			return nil, errors.New("it has the format of OpenSSH; make the key with openssl, or convert it: ssh-keygen -p -m PKCS8 -f FILE")
		case !strings.HasSuffix(block.Type, "PRIVATE KEY"):
			return nil, fmt.Errorf("it holds a %s, not a private key", block.Type)
		}
		private := parseDER(block.Bytes)
		if private == nil {
			// The library's error might contain parts of the key.
			return nil, fmt.Errorf("the %s in it cannot be parsed, or is none of RSA (without PSS parameters), P-256, P-384, P-521 and Ed25519", block.Type)
		}
		signer, ok := private.(crypto.Signer)
		if !ok {
			return nil, errors.New("it is a key of a kind that signs no tokens")
		}
		return signer, nil
	}
	return nil, withoutBlock(data)
}

// parseDER returns a private key in any format, or nil. Some programs confuse the labels of the
// formats.
func parseDER(der []byte) any {
	if private, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return private
	}
	if private, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return private
	}
	if private, err := x509.ParseECPrivateKey(der); err == nil {
		return private
	}
	return nil
}

// loadKeySet parses the JSON file with public keys.
func (c *Config) loadKeySet(files reading) (keys []key, ignored []string, err error) {
	fail := c.failure("jwks", c.KeySet)
	data, err := files.get(c.KeySet)
	if err != nil {
		return nil, nil, fail(err)
	}
	if keys, ignored, err = parseKeySet(bytes.TrimPrefix(data, []byte("\ufeff")), c.SignMethod); err != nil {
		return nil, nil, fail(err)
	}
	return keys, ignored, nil
}

// failure returns a function that adds the names of option and file to an error.
func (c *Config) failure(option, path string) func(error) error {
	return func(err error) error {
		if at, ok := errors.AsType[*os.PathError](err); ok {
			err = at.Err
		}
		shown := path
		if namesKey(option) {
			shown = ShownPath(path)
		}
		return fmt.Errorf("%s %s: %w", c.option(option), shown, err)
	}
}

// named adds the name of the flag to an error of load, which already names the option.
func (c *Config) named(err error) error {
	if c.older {
		return err
	}
	return fmt.Errorf("--auth-token: %w", err)
}

// paths returns all configured files.
func (c *Config) paths() []string {
	all := slices.Concat(c.PublicKeys, c.OtherSecrets)
	for _, path := range []string{c.PrivateKey, c.KeySet} {
		if path != "" {
			all = append(all, path)
		}
	}
	return all
}

// reading has the result of reading each configured file once, by its path. The digest and the keys come from the
// same reading, because a file may change between two readings.
type reading map[string]fileData

type fileData struct {
	data []byte
	err  error
}

// read reads all configured files.
func (c *Config) read() reading {
	files := reading{}
	for _, path := range c.paths() {
		data, err := readFile(path)
		files[path] = fileData{data, err}
	}
	return files
}

// get returns the content of a configured file, or the error of its reading.
func (r reading) get(path string) ([]byte, error) { return r[path].data, r[path].err }

// digest returns a digest of the files, to detect changes. It also covers whether each file could be read.
func (r reading) digest() [32]byte {
	h := sha256.New()
	for _, path := range slices.Sorted(maps.Keys(r)) {
		data, err := r.get(path)
		fmt.Fprintf(h, "%d %t ", len(data), err == nil)
		h.Write(data)
	}
	return [32]byte(h.Sum(nil))
}

// maxFile limits the size of a file.
const maxFile = 1 << 20

func readFile(path string) ([]byte, error) {
	// A pipe could block, and cannot be read again.
	if info, err := os.Stat(path); err != nil && strings.Contains(path, "://") {
		return nil, errors.New("URLs are not supported; download it to a file")
	} else if err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file")
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	b, err := io.ReadAll(io.LimitReader(file, maxFile+1))
	if err == nil && len(b) > maxFile {
		return nil, errors.New("it is larger than 1 MiB")
	}
	return b, err
}
