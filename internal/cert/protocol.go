package cert

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
)

// Protocol limits the negotiated TLS versions and cipher suites. The zero value means TLS 1.2
// and above with Go's cipher suites.
type Protocol struct {
	MinVersion, MaxVersion Version  // zero for 1.2, and for the newest
	CipherSuites           []string // names from crypto/tls; none for Go's choice
}

// Version is a TLS version in the form of the flags: "TLS1.2", "TLS1.3" or "" for the default.
// It implements flag.Value.
type Version uint16

// Set implements flag.Value.
func (v *Version) Set(s string) error {
	switch s {
	case "":
		*v = 0
	case "TLS1.2":
		*v = tls.VersionTLS12
	case "TLS1.3":
		*v = tls.VersionTLS13
	default:
		return fmt.Errorf("%q is not a TLS version: it must be TLS1.2 or TLS1.3", s)
	}
	return nil
}

// String implements flag.Value.
func (v *Version) String() string {
	switch *v {
	case tls.VersionTLS12:
		return "TLS1.2"
	case tls.VersionTLS13:
		return "TLS1.3"
	}
	return ""
}

// Validate returns an error for conflicting settings or an unknown cipher suite. The error names the flags.
func (p *Protocol) Validate() error {
	if p.MaxVersion != 0 && p.MinVersion > p.MaxVersion {
		return fmt.Errorf("--tls-min-version (%s) is above --tls-max-version (%s)", &p.MinVersion, &p.MaxVersion)
	}
	if len(p.CipherSuites) == 0 {
		return nil
	}
	if p.MinVersion == tls.VersionTLS13 {
		return errors.New("--cipher-suites cannot be chosen with --tls-min-version=TLS1.3, which has its own")
	}
	_, err := suites(p.CipherSuites)
	return err
}

// suites returns the IDs of cipher suites. Those of TLS 1.3 are accepted, but have no effect.
// Insecure suites are accepted, too.
func suites(names []string) ([]uint16, error) {
	known := map[string]uint16{}
	for _, s := range append(tls.CipherSuites(), tls.InsecureCipherSuites()...) {
		known[s.Name] = s.ID
	}
	ids := make([]uint16, len(names))
	for i, name := range names {
		id, ok := known[strings.TrimSpace(name)]
		if !ok {
			return nil, fmt.Errorf("--cipher-suites: %q is not a cipher suite of TLS", name)
		}
		ids[i] = id
	}
	return ids, nil
}

// apply sets the limits in c. p must have passed Validate.
func (p *Protocol) apply(c *tls.Config) {
	c.MinVersion, c.MaxVersion = uint16(p.MinVersion), uint16(p.MaxVersion)
	if c.MinVersion == 0 {
		c.MinVersion = tls.VersionTLS12
	}
	if len(p.CipherSuites) > 0 {
		c.CipherSuites, _ = suites(p.CipherSuites)
	}
}
