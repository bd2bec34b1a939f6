package cert

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// SelfSigned is a generated certificate with its key. It is stored in a directory, and generated
// again when it expires. It encrypts connections, but does not prove the identity of the member.
type SelfSigned struct {
	// Dir has cert.pem and key.pem. It is created if it does not exist.
	Dir string
	// Hosts has the host names and addresses of the certificate.
	Hosts []string
	// Years is the validity of the certificate.
	Years uint
	// Setting is the name of the setting that requested the certificate, for errors.
	Setting string
}

func (s *SelfSigned) paths() (cert, key string) {
	return filepath.Join(s.Dir, "cert.pem"), filepath.Join(s.Dir, "key.pem")
}

// ensure creates the files unless there is a valid certificate.
func (s *SelfSigned) ensure(now time.Time) error {
	cert, key := s.paths()
	pair, err := tls.LoadX509KeyPair(cert, key)
	from := now.Add(-clockSlack)
	switch {
	case err == nil && now.Before(pair.Leaf.NotAfter):
		return nil
	case err == nil: // if the clock is ahead, the new certificate must still be valid after its correction
		from = pair.Leaf.NotBefore
	case errors.As(err, new(*fs.PathError)) && !errors.Is(err, fs.ErrNotExist): // the files may be valid, and clients may trust them
		return fmt.Errorf("%s: %w", s.Setting, err)
	}
	if err := s.make(from, now); err != nil {
		return fmt.Errorf("%s: make a certificate: %w", s.Setting, err)
	}
	return nil
}

// make replaces both files. After a crash between the two writes the files do not match, and the
// next start replaces them.
func (s *SelfSigned) make(notBefore, now time.Time) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	der, err := s.sign(key, notBefore, now.AddDate(int(s.Years), 0, 0))
	if err != nil {
		return err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	certFile, keyFile := s.paths()
	if err := replaceFile(keyFile, &pem.Block{Type: "PRIVATE KEY", Bytes: secret}); err != nil {
		return err
	}
	return replaceFile(certFile, &pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// sign creates the certificate for a key.
func (s *SelfSigned) sign(key *ecdsa.PrivateKey, notBefore, notAfter time.Time) ([]byte, error) {
	number, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber:          number.Add(number, big.NewInt(1)),
		Subject:               pkix.Name{Organization: []string{"etcd"}},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	for _, host := range slices.Compact(slices.Sorted(slices.Values(s.Hosts))) {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else if host != "" {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
}

// clockSlack is how far NotBefore is backdated, so that the certificate is also valid on a machine with a slow clock.
const clockSlack = 5 * time.Minute

// replaceFile writes a file atomically. Only its owner can read it.
func replaceFile(path string, block *pem.Block) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	err = pem.Encode(tmp, block)
	if err == nil {
		err = tmp.Sync()
	}
	if err = errors.Join(err, tmp.Close()); err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(tmp.Name()))
	}
	return nil
}
