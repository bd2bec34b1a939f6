package cert

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

// Files has the paths of the PEM files for one side of a connection. An empty path means no
// file.
type Files struct {
	// Cert and Key are the certificate and its key; both or none.
	Cert, Key string
	// CA has the trusted authorities. The peer's certificate must chain to one of them.
	CA string
	// CRL has revoked certificates, in PEM or DER. A list that names an authority in CA as its
	// issuer must be signed by it.
	CRL string
	// CertName, KeyName, CAName and CRLName are the names of the settings, for errors. Empty
	// means --cert-file, --key-file, --trusted-ca-file and --client-crl-file.
	CertName, KeyName, CAName, CRLName string
}

func (f Files) withDefaults() Files {
	for _, d := range []struct {
		name *string
		text string
	}{{&f.CertName, "--cert-file"}, {&f.KeyName, "--key-file"}, {&f.CAName, "--trusted-ca-file"}, {&f.CRLName, "--client-crl-file"}} {
		if *d.name == "" {
			*d.name = d.text
		}
	}
	return f
}

// paired returns an error if only one of Cert and Key is set.
func (f *Files) paired() error {
	switch {
	case f.Cert != "" && f.Key == "":
		return fmt.Errorf("%s is set, but %s is not: they come as a pair", f.CertName, f.KeyName)
	case f.Cert == "" && f.Key != "":
		return fmt.Errorf("%s is set, but %s is not: they come as a pair", f.KeyName, f.CertName)
	}
	return nil
}

// material has the contents of the files. It does not change after load has returned it.
type material struct {
	pair        *tls.Certificate    // nil without a pair
	authorities []*x509.Certificate // nil without a CA file
	pool        *x509.CertPool      // has the authorities; nil without a CA file
	ignored     error               // the reason why a part of the CA file is not used; nil if there is none
	crl         *revocations        // nil without a CRL file

	// The files from which the fields above were made.
	certFile, keyFile, caFile, crlFile source
	// refused is the last list that could not be used; nil if there is none.
	refused *refusedCRL
}

// refusedCRL has the contents of a CRL file and a CA file that do not fit, and the reason.
type refusedCRL struct {
	crl, ca []byte
	err     error
}

// source is a file as it was read.
type source struct {
	content []byte
	regular bool
	read    bool // false before the first reading
}

// load reads all files. The parameter previous has the contents that are in use, or is empty at the
// start. If a file cannot be used, the result keeps its previous contents, and the error names the
// file and the setting. So a damaged key does not hold back a revocation.
func (f *Files) load(previous material) (*material, error) {
	m := previous
	pairErr := f.loadPair(&m)
	// New authorities are trusted only together with the CRL that belongs to them.
	trust := m
	caErr := f.loadCA(&trust)
	crlErr := f.loadCRL(&trust, bytes.Equal(trust.caFile.content, m.caFile.content))
	// The new CRL may omit an authority that the unusable CA file was meant to remove.
	if crlErr == nil && (caErr == nil || trust.crl.covers(m.crl)) {
		m = trust
	}
	m.refused = trust.refused
	return &m, errors.Join(pairErr, caErr, crlErr)
}

// loadPair reads the certificate and its key into m. After an error, m is unchanged.
func (f *Files) loadPair(m *material) error {
	if f.Cert == "" {
		return nil
	}
	cert, err := readSource(f.CertName, f.Cert, maxFile, m.certFile)
	if err != nil {
		return err
	}
	key, err := readSource(f.KeyName, f.Key, maxFile, m.keyFile)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(cert.content, key.content)
	if err != nil && bytes.Contains(key.content, []byte("ENCRYPTED")) { // in the type of PKCS #8, or in the header Proc-Type
		return fmt.Errorf("%s %s: it is encrypted; write the key without a passphrase: openssl pkey -in FILE -out NEW", f.KeyName, f.Key)
	}
	if err != nil {
		return fmt.Errorf("%s %s and %s %s: %w", f.CertName, f.Cert, f.KeyName, f.Key, err)
	}
	m.pair, m.certFile, m.keyFile = &pair, cert, key
	return nil
}

// loadCA reads the authorities into m. After an error, m is unchanged.
func (f *Files) loadCA(m *material) error {
	if f.CA == "" {
		return nil
	}
	file, err := readSource(f.CAName, f.CA, maxFile, m.caFile)
	if err != nil {
		return err
	}
	authorities, ignored := certificates(file.content)
	if len(authorities) == 0 {
		return fmt.Errorf("%s %s: there is no certificate in it", f.CAName, f.CA)
	}
	m.authorities, m.ignored, m.pool, m.caFile = authorities, ignored, x509.NewCertPool(), file
	for _, c := range authorities {
		m.pool.AddCert(c)
	}
	return nil
}

// loadCRL reads the revocations into m, and checks them with the authorities of m. After an error, only
// m.refused changes. sameCA means that the revocations in m were checked with these authorities. An unchanged
// list is then not parsed again, nor is a refused one: while a file is damaged, each handshake loads all files.
func (f *Files) loadCRL(m *material, sameCA bool) error {
	if f.CRL == "" {
		return nil
	}
	file, err := readSource(f.CRLName, f.CRL, maxCRL, m.crlFile)
	if err != nil {
		return err
	}
	if sameCA && m.crl != nil && bytes.Equal(file.content, m.crlFile.content) {
		m.crlFile = file
		return nil
	}
	if r := m.refused; r != nil && bytes.Equal(file.content, r.crl) && bytes.Equal(m.caFile.content, r.ca) {
		return r.err
	}
	crl, err := parseRevocations(file.content, m.authorities)
	if err != nil {
		m.refused = &refusedCRL{file.content, m.caFile.content, fmt.Errorf("%s %s: %w", f.CRLName, f.CRL, err)}
		return m.refused.err
	}
	m.crl, m.crlFile, m.refused = crl, file, nil
	return nil
}

// certificates returns the certificates of a PEM bundle. As with the bundles of the system,
// invalid ones are ignored. The error describes the first of them.
func certificates(text []byte) (all []*x509.Certificate, ignored error) {
	n := 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" && block.Type != "X509 CERTIFICATE" { // older tools write the latter
			continue
		}
		n++
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, c)
		} else if ignored == nil {
			ignored = fmt.Errorf("certificate %d: %w", n, err)
		}
	}
	if ignored == nil && CutShort(text) {
		ignored = errors.New("a PEM block is incomplete or damaged")
	}
	return all, ignored
}

const (
	// maxFile limits the size of a file. A bundle of all public CAs is about a quarter of this size.
	maxFile = 1 << 20
	// maxCRL limits the size of a CRL file. Each revoked certificate takes about 40 bytes.
	maxCRL = 16 << 20
)

// readSource reads a file. A reload, for which previous has been read, has two more rules:
//
//   - Only a regular file is opened, because a pipe could block. A pipe that was read at the start
//     keeps its content.
//   - A changed file with an incomplete PEM block is an error, because it may be half-written.
func readSource(setting, path string, limit int64, previous source) (source, error) {
	info, err := os.Stat(path)
	regular := err != nil || info.Mode().IsRegular() // after an error, readFile reports the cause
	if previous.read && !regular {
		if !previous.regular {
			return previous, nil
		}
		return source{}, fmt.Errorf("%s %s: it is not a regular file", setting, path)
	}
	content, err := readFile(setting, path, limit)
	if err != nil {
		return source{}, err
	}
	if previous.read && !bytes.Equal(content, previous.content) && CutShort(content) {
		return source{}, fmt.Errorf("%s %s: it is damaged: a PEM block in it is incomplete", setting, path)
	}
	return source{content: content, regular: regular, read: true}, nil
}

// CutShort reports whether PEM text has a whole block, and also one that cannot be decoded.
// pem.Decode skips the latter without an error.
func CutShort(text []byte) bool {
	begin := []byte("-----BEGIN ")
	begun, whole := 0, 0
	for line := range bytes.Lines(text) {
		if bytes.HasPrefix(line, begin) || bytes.HasPrefix(begin, line) { // the text may end inside the marker
			begun++
		}
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		whole++
	}
	return whole > 0 && begun > whole
}

// ErrNotAPath is the error for a setting that has PEM text. The text may be a private key, and must not be printed.
var ErrNotAPath = errors.New("expected the path of a file, not its PEM content")

// IsPEM reports whether the value of a setting has PEM text. The text may be in base64, as in a Secret of Kubernetes.
func IsPEM(value string) bool {
	return strings.Contains(value, pemBegin) || strings.Contains(value, pemBeginBase64)
}

// PEM text begins with pemBegin, and its base64 with pemBeginBase64.
const (
	pemBegin       = "-----BEGIN"
	pemBeginBase64 = "LS0tLS1CRUdJT"
)

func readFile(setting, path string, limit int64) ([]byte, error) {
	if IsPEM(path) {
		return nil, fmt.Errorf("%s: %w", setting, ErrNotAPath)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	defer file.Close()
	b, err := io.ReadAll(io.LimitReader(file, limit+1))
	if err == nil && int64(len(b)) > limit {
		err = fmt.Errorf("it is larger than %d MiB", limit>>20)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", setting, path, err)
	}
	return WithoutBOM(b), nil
}

// WithoutBOM returns PEM text without the byte order marks before its blocks. Some editors write one, and
// pem.Decode then skips the block without an error.
func WithoutBOM(text []byte) []byte {
	return bytes.ReplaceAll(text, []byte("\ufeff-----BEGIN "), []byte("-----BEGIN "))
}

// stamp identifies a state of the files.
type stamp [4]fileStamp

type fileStamp struct {
	info os.FileInfo // nil if the file does not exist
	at   time.Time   // the modification time
}

// look returns the stamp of the files without reading them.
func (f *Files) look() stamp {
	var s stamp
	for i, path := range [...]string{f.Cert, f.Key, f.CA, f.CRL} {
		if path == "" {
			continue
		}
		if info, err := os.Stat(path); err == nil {
			s[i] = fileStamp{info, info.ModTime()}
		}
	}
	return s
}

func (s *stamp) same(o *stamp) bool {
	for i := range s {
		a, b := s[i], o[i]
		if (a.info == nil) != (b.info == nil) {
			return false
		}
		if a.info != nil && !(a.at.Equal(b.at) && a.info.Size() == b.info.Size() && os.SameFile(a.info, b.info)) {
			return false
		}
	}
	return true
}

// fresh reports whether a file was written so recently that a later change may have the same
// stamp.
func (s *stamp) fresh(now time.Time) bool {
	for i := range s {
		if s[i].info != nil && now.Sub(s[i].at).Abs() < clockGrain {
			return true
		}
	}
	return false
}

// clockGrain is the coarsest resolution of modification times that is expected of a file system.
const clockGrain = 2 * time.Second
