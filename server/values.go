package server

import (
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/cert"
)

// The types of setting values. Each implements flag.Value. An error from Set describes the values that
// the type accepts, with their unit; the caller adds the setting's name and the rejected value.

// A fileValue is spelled differently in a configuration file.
type fileValue interface{ setFromFile(s string) error }

// A plural value holds several parts, which a configuration file may have as a list.
type plural interface{ plural() }

type text string

func (v *text) Set(s string) error { *v = text(s); return nil }
func (v *text) String() string     { return string(*v) }

// hidden stands for a password in logs and errors.
const hidden = "(hidden)"

// secret is a text that is not printed.
type secret string

func (v *secret) Set(s string) error { *v = secret(s); return nil }
func (v *secret) String() string {
	if *v == "" {
		return ""
	}
	return hidden
}

// keyPath is the path of a key. It is not printed if it may be the key itself.
type keyPath string

func (v *keyPath) Set(s string) error { *v = keyPath(s); return nil }
func (v *keyPath) String() string     { return token.ShownPath(string(*v)) }

// login is the name of a user, or name:password. The password is not printed.
type login string

func (v *login) Set(s string) error { *v = login(s); return nil }
func (v *login) String() string {
	if name, _, ok := strings.Cut(string(*v), ":"); ok {
		return name + ":" + hidden
	}
	return string(*v)
}

// word is a case-insensitive keyword, stored in lower case.
type word string

func (v *word) Set(s string) error { *v = word(strings.ToLower(strings.TrimSpace(s))); return nil }
func (v *word) String() string     { return string(*v) }

type list []string

func (v *list) Set(s string) error {
	*v = nil
	if s == "" {
		return nil
	}
	for part := range strings.SplitSeq(s, ",") {
		*v = append(*v, strings.TrimSpace(part)) // empty parts are kept, so that a check can refuse them
	}
	return nil
}
func (v *list) String() string { return strings.Join(*v, ",") }
func (v *list) plural()        {}

// outputs are the values of --log-outputs. Keywords such as stderr are case-insensitive.
type outputs []string

func (v *outputs) Set(s string) error {
	if err := (*list)(v).Set(s); err != nil {
		return err
	}
	for i, output := range *v {
		if lower := strings.ToLower(output); !isLogFile(lower) {
			(*v)[i] = lower
		}
	}
	return nil
}
func (v *outputs) String() string { return strings.Join(*v, ",") }
func (v *outputs) plural()        {}

// jsonObject is the text of a JSON object. A configuration file may have it as a section.
type jsonObject string

func (v *jsonObject) Set(s string) error { *v = jsonObject(s); return nil }
func (v *jsonObject) String() string     { return string(*v) }

// tlsVersion is a version of TLS, such as TLS1.3, TLSv1.3 or 1.3.
type tlsVersion cert.Version

func (v *tlsVersion) Set(s string) error {
	number := strings.TrimLeft(strings.ToUpper(strings.TrimSpace(s)), "TLSV ")
	if number != "" {
		number = "TLS" + number
	}
	if (*cert.Version)(v).Set(number) != nil {
		return errors.New("expected TLS1.2 or TLS1.3")
	}
	return nil
}
func (v *tlsVersion) String() string { return (*cert.Version)(v).String() }

// initialCluster is the text of --initial-cluster. Validate checks its form.
type initialCluster string

func (v *initialCluster) Set(s string) error { *v = initialCluster(s); return nil }
func (v *initialCluster) String() string     { return string(*v) }
func (v *initialCluster) plural()            {}

type boolean bool

func (v *boolean) Set(s string) error {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "1", "t", "true", "y", "yes", "on":
		*v = true
	case "0", "f", "false", "n", "no", "off":
		*v = false
	default:
		return errors.New("expected true or false")
	}
	return nil
}
func (v *boolean) String() string   { return strconv.FormatBool(bool(*v)) }
func (v *boolean) IsBoolFlag() bool { return true }

// parseWhole parses a whole number. Besides plain digits it accepts forms such as 1_000, 0x3e8 and 1e3.
func parseWhole(s string) (int64, error) {
	s = strings.TrimSpace(s)
	n, err := strconv.ParseInt(s, 10, 64)
	if err == nil || errors.Is(err, strconv.ErrRange) {
		return n, err
	}
	if n, err := strconv.ParseInt(s, 0, 64); err == nil {
		return n, nil
	}
	const exact = 1 << 53 // above this not every whole number is a float64
	f, floatErr := strconv.ParseFloat(s, 64)
	if floatErr != nil || f != math.Trunc(f) || math.Abs(f) > exact {
		return 0, err
	}
	return int64(f), nil
}

type number uint

func (v *number) Set(s string) error { return setNumber(v, s, math.MaxInt) }
func (v *number) String() string     { return strconv.FormatUint(uint64(*v), 10) }

type number32 uint32

func (v *number32) Set(s string) error { return setNumber(v, s, math.MaxUint32) }
func (v *number32) String() string     { return strconv.FormatUint(uint64(*v), 10) }

func setNumber[T ~uint | ~uint32](v *T, s string, most uint64) error {
	n, err := parseWhole(s)
	if err != nil || n < 0 || uint64(n) > most {
		return fmt.Errorf("expected a whole number from 0 to %d", most)
	}
	*v = T(n)
	return nil
}

// size is a number of bytes, which may be negative.
type size int64

func (v *size) Set(s string) error {
	n, err := parseSize(s)
	if err == nil {
		*v = size(n)
	}
	return err
}
func (v *size) String() string { return strconv.FormatInt(int64(*v), 10) }

// byteCount is a number of bytes that is not negative.
type byteCount uint

func (v *byteCount) Set(s string) error {
	n, err := parseSize(s)
	if err == nil && n < 0 {
		err = errors.New("expected a number of bytes that is not negative")
	}
	if err == nil {
		*v = byteCount(n)
	}
	return err
}
func (v *byteCount) String() string { return strconv.FormatUint(uint64(*v), 10) }

// sizeUnits are the units of sizes in lower case.
var sizeUnits = map[string]int64{
	"": 1, "b": 1,
	"k": 1e3, "kb": 1e3, "m": 1e6, "mb": 1e6, "g": 1e9, "gb": 1e9, "t": 1e12, "tb": 1e12,
	"ki": 1 << 10, "kib": 1 << 10, "mi": 1 << 20, "mib": 1 << 20, "gi": 1 << 30, "gib": 1 << 30, "ti": 1 << 40, "tib": 1 << 40,
}

// parseSize reads a whole number of bytes, or of a unit such as MB (1,000,000 bytes)
// or MiB (1,048,576 bytes).
func parseSize(s string) (int64, error) {
	if n, err := parseWhole(s); err == nil {
		return n, nil
	}
	digits := strings.TrimRight(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ ")
	unit, ok := sizeUnits[strings.ToLower(strings.TrimSpace(s[len(digits):]))]
	n, err := parseWhole(digits)
	if !ok || err != nil || n > math.MaxInt64/unit || n < math.MinInt64/unit {
		return 0, errors.New("expected a number of bytes, such as 8589934592, 8GiB (2^30 bytes each) or 8GB (10^9 bytes each)")
	}
	return n * unit, nil
}

// millis is a duration that is given in milliseconds.
type millis time.Duration

func (v *millis) Set(s string) error {
	d, err := parseDuration(s, time.Millisecond)
	if err != nil {
		return errors.New("expected a whole number of milliseconds, such as 100")
	}
	*v = millis(d)
	return nil
}
func (v *millis) String() string { return strconv.FormatInt(time.Duration(*v).Milliseconds(), 10) }

// seconds is a duration that is given in seconds.
type seconds time.Duration

func (v *seconds) Set(s string) error {
	d, err := parseDuration(s, time.Second)
	if err != nil {
		return errors.New("expected a whole number of seconds, such as 300")
	}
	*v = seconds(d)
	return nil
}
func (v *seconds) String() string {
	return strconv.FormatInt(int64(time.Duration(*v)/time.Second), 10)
}

// duration is given with its unit. In a configuration file a number without a unit
// counts nanoseconds.
type duration time.Duration

func (v *duration) Set(s string) error {
	d, err := time.ParseDuration(strings.ReplaceAll(s, " ", ""))
	if err != nil || d < 0 {
		return errors.New("expected a duration with its unit, such as 500ms, 5s or 2h")
	}
	*v = duration(d)
	return nil
}
func (v *duration) String() string { return time.Duration(*v).String() }

func (v *duration) setFromFile(s string) error {
	d, err := parseDuration(s, time.Nanosecond)
	if err != nil {
		return errors.New("expected a duration with its unit, such as 500ms, 5s or 2h, or a number of nanoseconds")
	}
	*v = duration(d)
	return nil
}

// parseDuration reads a plain number as a count of unit, or a duration such as "5s", which must
// be a multiple of unit.
func parseDuration(s string, unit time.Duration) (time.Duration, error) {
	if n, err := parseWhole(s); err == nil {
		if n < 0 || n > int64(math.MaxInt64/unit) {
			return 0, strconv.ErrRange
		}
		return time.Duration(n) * unit, nil
	}
	d, err := time.ParseDuration(strings.ReplaceAll(s, " ", ""))
	if err == nil && (d < 0 || d%unit != 0) {
		err = strconv.ErrRange
	}
	return d, err
}

// suites are IANA names of cipher suites. Set also accepts OpenSSL's names, and names without the
// suffix _SHA256, a common spelling of the ChaCha20 suites.
type suites []string

func (v *suites) Set(s string) error {
	var names list
	if err := names.Set(s); err != nil {
		return err
	}
	for i, name := range names {
		for _, s := range allSuites() {
			if strings.EqualFold(name, s.Name) || strings.EqualFold(name, shortSuite(s.Name)) || strings.EqualFold(name+"_SHA256", s.Name) {
				names[i] = s.Name
			}
		}
	}
	*v = suites(names)
	return nil
}
func (v *suites) String() string { return strings.Join(*v, ",") }
func (v *suites) plural()        {}

// allSuites returns all cipher suites, insecure ones included.
func allSuites() []*tls.CipherSuite { return append(tls.CipherSuites(), tls.InsecureCipherSuites()...) }

// shortSuite returns OpenSSL's name of a cipher suite of TLS 1.2, such as
// ECDHE-RSA-AES128-GCM-SHA256.
func shortSuite(name string) string {
	name = strings.TrimPrefix(strings.TrimPrefix(name, "TLS_"), "RSA_WITH_")
	return strings.NewReplacer("_WITH", "", "_CBC", "", "AES_", "AES", "POLY1305_SHA256", "POLY1305", "_", "-").Replace(name)
}

// cipherSuites returns the names of the secure suites of TLS 1.2.
func cipherSuites() []string {
	var names []string
	for _, s := range tls.CipherSuites() {
		if slices.Contains(s.SupportedVersions, tls.VersionTLS12) {
			names = append(names, s.Name)
		}
	}
	return names
}

// areSuites reports whether all names are those of cipher suites, insecure ones
// included.
func areSuites(names []string) bool {
	known := allSuites()
	return !slices.ContainsFunc(names, func(name string) bool {
		return !slices.ContainsFunc(known, func(s *tls.CipherSuite) bool { return s.Name == strings.TrimSpace(name) })
	})
}
