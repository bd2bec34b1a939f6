package cert

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"
)

// revocations has the CRLs of one file. A nil one revokes nothing.
type revocations struct {
	sum   [sha256.Size]byte // of the file
	lists []revoked
}

// revoked has the needed fields of a CRL. Its issuer is identified by name, as in
// certificates.
type revoked struct {
	issuer  []byte // the encoded name
	name    string // the name as text
	next    time.Time
	serials map[string]bool
	// proof has the signature of the list if its issuer is not in the CA file. The signature is
	// then checked during the handshake. proof is nil if the signature was checked when the list
	// was parsed.
	proof *x509.RevocationList
}

const crlBlock = "X509 CRL"

// parseRevocations parses CRLs, in PEM or as a single one in DER. A list that names one of
// the authorities as its issuer must be signed by that authority.
func parseRevocations(content []byte, authorities []*x509.Certificate) (*revocations, error) {
	r := &revocations{sum: sha256.Sum256(content)}
	ders := [][]byte{content}
	if begin := []byte("-----BEGIN " + crlBlock + "-----"); bytes.Contains(content, begin) {
		ders = nil
		for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
			if block.Type == crlBlock {
				ders = append(ders, block.Bytes)
			}
		}
		if len(ders) != bytes.Count(content, begin) {
			return nil, errors.New("it is damaged: a CRL in it has no end")
		}
	}
	for _, der := range ders {
		one, err := parseList(der, authorities)
		if err != nil {
			return nil, err
		}
		r.lists = append(r.lists, *one)
	}
	return r, nil
}

// Extensions that change the meaning of a list.
var (
	deltaIndicator    = asn1.ObjectIdentifier{2, 5, 29, 27}
	certificateIssuer = asn1.ObjectIdentifier{2, 5, 29, 29}
)

func parseList(der []byte, authorities []*x509.Certificate) (*revoked, error) {
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return nil, fmt.Errorf("it is not a CRL: %w", err)
	}
	for _, e := range list.Extensions {
		if e.Id.Equal(deltaIndicator) {
			return nil, errors.New("it has a delta CRL: only whole lists are supported")
		}
	}
	r := &revoked{
		issuer: bytes.Clone(list.RawIssuer), name: list.Issuer.String(), next: list.NextUpdate,
		serials: make(map[string]bool, len(list.RevokedCertificateEntries)),
	}
	for _, e := range list.RevokedCertificateEntries {
		for _, x := range e.Extensions {
			if x.Id.Equal(certificateIssuer) {
				return nil, errors.New("it has an indirect CRL: a list must have only certificates of its own issuer")
			}
		}
		r.serials[serial(e.SerialNumber)] = true
	}
	named, signed := false, false
	for _, a := range authorities {
		if bytes.Equal(a.RawSubject, list.RawIssuer) {
			named = true
			signed = signed || signedBy(list, a)
		}
	}
	switch {
	case named && !signed:
		return nil, r.forged()
	case !signed:
		r.proof = &x509.RevocationList{SignatureAlgorithm: list.SignatureAlgorithm, RawTBSRevocationList: list.RawTBSRevocationList, Signature: list.Signature}
	}
	return r, nil
}

func (r *revoked) forged() error { return fmt.Errorf("the CRL of %q is not signed by that CA", r.name) }

func serial(n *big.Int) string { return n.Text(62) }

// signedBy reports whether a CA has signed a list. It does not require the key usage cRLSign,
// which many private CAs lack. The owner of the CA's key could do worse than sign a CRL.
func signedBy(list *x509.RevocationList, by *x509.Certificate) bool {
	return by.CheckSignature(list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) == nil
}

// check returns an error if a certificate of a verified chain is revoked.
func (r *revocations) check(chain []*x509.Certificate) error {
	if r == nil {
		return nil
	}
	for i, c := range chain {
		issuer := chain[min(i+1, len(chain)-1)]
		// If the trust anchor is not a root, its issuer's certificate is unknown, and that issuer's
		// lists cannot be verified. They are used unverified, and can revoke the anchor.
		unknown := i == len(chain)-1 && !bytes.Equal(c.RawIssuer, c.RawSubject)
		var forged error // set if a list has the issuer's name but not its signature
		proven := false
		for _, l := range r.lists {
			if !bytes.Equal(l.issuer, c.RawIssuer) {
				continue
			}
			if l.proof != nil && !unknown && !signedBy(l.proof, issuer) {
				forged = l.forged() // it may belong to another key with the same name
				continue
			}
			if l.serials[serial(c.SerialNumber)] {
				return fmt.Errorf("the certificate %q with serial number %x is revoked", c.Subject, c.SerialNumber)
			}
			proven = true
		}
		if forged != nil && !proven {
			return forged
		}
	}
	return nil
}

func (r *revocations) same(o *revocations) bool {
	if r == nil || o == nil {
		return r == o
	}
	return r.sum == o.sum
}

// due returns the earliest NextUpdate of the lists, or the zero time if none has one.
func (r *revocations) due() (first time.Time) {
	if r == nil {
		return first
	}
	for _, l := range r.lists {
		if !l.next.IsZero() && (first.IsZero() || l.next.Before(first)) {
			first = l.next
		}
	}
	return first
}
