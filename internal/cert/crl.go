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
	"slices"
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
	common  string // the common name in it
	key     []byte // the issuer's public key if the CA file has it, else the list's authority key identifier
	next    time.Time
	serials map[string]bool
	// proof has the signature of the list if its issuer is not in the CA file. The signature is
	// then checked during the handshake. proof is nil if the signature was checked when the list
	// was parsed.
	proof *x509.RevocationList
	// foreign is set if a CA of the CA file has the issuer's name, but has not signed the list.
	foreign bool
}

const crlBlock = "X509 CRL"

// parseRevocations parses CRLs, in PEM or DER. If lists name one of the authorities as their issuer,
// that authority must have signed one of them. The others may belong to an earlier CA with the same name.
func parseRevocations(content []byte, authorities []*x509.Certificate) (*revocations, error) {
	r := &revocations{sum: sha256.Sum256(content)}
	ders, err := splitLists(content)
	if err != nil {
		return nil, err
	}
	for _, der := range ders {
		one, err := parseList(der, authorities)
		if err != nil {
			return nil, err
		}
		r.lists = append(r.lists, *one)
	}
	for _, l := range r.lists {
		if l.foreign && !slices.ContainsFunc(r.lists, func(o revoked) bool { return o.proof == nil && bytes.Equal(o.issuer, l.issuer) }) {
			return nil, l.forged()
		}
	}
	return r, nil
}

// splitLists returns each list of a file as DER.
func splitLists(content []byte) (ders [][]byte, err error) {
	begin := []byte("-----BEGIN " + crlBlock + "-----")
	if !bytes.Contains(content, begin) {
		return splitDER(content), nil
	}
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == crlBlock {
			ders = append(ders, block.Bytes)
		}
	}
	if len(ders) != bytes.Count(content, begin) {
		return nil, errors.New("it is damaged: a CRL in it has no end")
	}
	return ders, nil
}

// splitDER splits lists that follow each other; x509.ParseRevocationList would ignore all but the first. Other
// bytes than white space after a list are returned as a list, so that parsing them fails.
func splitDER(content []byte) (ders [][]byte) {
	for {
		var list asn1.RawValue
		rest, err := asn1.Unmarshal(content, &list)
		if err != nil {
			return append(ders, content)
		}
		if ders, content = append(ders, list.FullBytes), bytes.TrimLeft(rest, " \t\r\n\x00"); len(content) == 0 {
			return ders
		}
	}
}

// Extensions that change the meaning of a list.
var (
	deltaIndicator    = asn1.ObjectIdentifier{2, 5, 29, 27}
	certificateIssuer = asn1.ObjectIdentifier{2, 5, 29, 29}
)

func parseList(der []byte, authorities []*x509.Certificate) (*revoked, error) {
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return nil, fmt.Errorf("it is not a CRL of version 2: %w", err)
	}
	for _, e := range list.Extensions {
		if e.Id.Equal(deltaIndicator) {
			return nil, errors.New("it has a delta CRL: only whole lists are supported")
		}
	}
	r := &revoked{
		issuer: bytes.Clone(list.RawIssuer), name: list.Issuer.String(), common: list.Issuer.CommonName, next: list.NextUpdate,
		key: bytes.Clone(list.AuthorityKeyId), serials: make(map[string]bool, len(list.RevokedCertificateEntries)),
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
			if !signed && signedBy(list, a) {
				signed, r.key = true, a.RawSubjectPublicKeyInfo
			}
		}
	}
	if !signed {
		r.foreign = named
		r.proof = &x509.RevocationList{SignatureAlgorithm: list.SignatureAlgorithm, RawTBSRevocationList: list.RawTBSRevocationList, Signature: list.Signature}
	}
	return r, nil
}

func (r *revoked) forged() error { return fmt.Errorf("the CRL of %q is not signed by that CA", r.name) }

// renames reports whether a CA has signed the list under another form of its name. Some tools encode the
// name anew, or omit attributes.
func (r *revoked) renames(ca *x509.Certificate) bool {
	return r.proof != nil && r.common == ca.Subject.CommonName && !bytes.Equal(r.issuer, ca.RawSubject) && signedBy(r.proof, ca)
}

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
			if !bytes.Equal(l.issuer, c.RawIssuer) && (unknown || !l.renames(issuer)) {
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

// covers reports whether r has a list of each issuer that has one in old. Issuers with the same name differ in their keys.
func (r *revocations) covers(old *revocations) bool {
	if old == nil {
		return true
	}
	for _, l := range old.lists {
		if !slices.ContainsFunc(r.lists, func(o revoked) bool { return bytes.Equal(o.issuer, l.issuer) && bytes.Equal(o.key, l.key) }) {
			return false
		}
	}
	return true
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
