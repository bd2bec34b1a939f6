package server

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProblems_AllAreReportedAtOnce(t *testing.T) {
	_, _, err := Parse(
		[]string{"--nonsense", "5", "--heartbeat-interval=fast", "--pre-vote=perhaps", "--logger=x", "--bcrypt-cost=99", "--cert-file=a", "--other=1"},
		[]string{"ETCD_QUOTA_BACKEND_BYTES=much", "ETCD_METRICS=all"}, nil)
	require.Equal(t, strings.Join([]string{
		"flag provided but not defined: -nonsense",
		"--heartbeat-interval=fast: expected a whole number of milliseconds, such as 100; must be above 0 milliseconds",
		"--pre-vote=perhaps: expected true or false",
		"--logger=x is not supported by this version: there is no other logger; only \"zap\" is accepted",
		"flag provided but not defined: -other",
		"ETCD_QUOTA_BACKEND_BYTES=much: expected a number of bytes, such as 8589934592, 8GiB (2^30 bytes each) or 8GB (10^9 bytes each)",
		"ETCD_METRICS=all: must be one of basic, extensive",
		"--bcrypt-cost=99: must be from 4 to 31",
		"--cert-file=a: --key-file is required, too",
	}, "\n"), strings.Join(linesOf(t, err), "\n"))
	var usage *UsageError
	require.ErrorAs(t, err, &usage)
}

func linesOf(t *testing.T, err error) []string {
	t.Helper()
	var found problems
	require.ErrorAs(t, err, &found)
	return found.lines()
}

func TestProblems_ValidateNamesWhereASettingWasGiven(t *testing.T) {
	path := filepath.Join(t.TempDir(), "etcd.yml")
	require.NoError(t, os.WriteFile(path, []byte("name: a\n\nelection-timeout: 90000\nbcrypt-cost: 2\n"), 0o600))
	c, _, err := Parse([]string{"--config-file", path}, nil, nil)
	require.NoError(t, err)
	require.EqualError(t, c.Validate(), path+", line 3: election-timeout: 90000: must be above 0 and at most 50000 milliseconds; "+path+", line 4: bcrypt-cost: 2: must be from 4 to 31")
}

func TestMain_PrintsAProblemPerLine(t *testing.T) {
	var out, errs bytes.Buffer
	require.Equal(t, 2, Main([]string{"--max-learners=x", "--bogus"}, nil, &out, &errs))
	require.Equal(t, "etcd: --max-learners=x: expected a whole number from 0 to 9223372036854775807\netcd: flag provided but not defined: -bogus\nRun 'etcd --help' for usage.\n", errs.String())
}

func TestParse_NamesCommandsBehindFlags(t *testing.T) {
	for _, command := range []string{"gateway", "grpc-proxy"} {
		c, _, err := Parse([]string{command, "start", "--help"}, nil, nil)
		require.NotNil(t, c)
		require.EqualError(t, err, `"`+command+`" is a command, which comes before all flags: etcd `+command+` start`)
	}
}

func TestParse_AKeyInsteadOfItsPathIsNotPrinted(t *testing.T) {
	const key = "-----BEGIN PRIVATE KEY-----\nXy7k\n-----END PRIVATE KEY-----\n"
	for _, variable := range []string{"ETCD_KEY_FILE=", "ETCD_AUTH_JWT_PRIV_KEY=", "ETCD_AUTH_TOKEN=jwt,sign-method=RS256,priv-key="} {
		c, warnings, err := Parse(nil, []string{variable + key}, nil)
		name, _, _ := strings.Cut(variable, "=")
		require.ErrorContains(t, err, name+": expected the path of a file")
		require.NotContains(t, fmt.Sprint(c.changed(), warnings, err), "Xy7k")
	}
}

func TestParse_AKeyInBase64IsNotPrinted(t *testing.T) {
	key := base64.StdEncoding.EncodeToString([]byte("-----BEGIN PRIVATE KEY-----\nXy7k\n"))
	c, warnings, err := Parse([]string{"--key-file", key}, nil, nil)
	require.ErrorContains(t, err, "--key-file: expected the path of a file")
	require.NotContains(t, fmt.Sprint(c.changed(), warnings, err), key)
}

func TestParse_ASecretInsteadOfItsPathIsNotPrinted(t *testing.T) {
	const secret = "q8Zr/1mK+w0Yc3/Xv7TtNw=="
	for _, args := range [][]string{
		{"--auth-token=jwt,sign-method=HS256,priv-key=" + secret},
		{"--auth-token=jwt,sign-method=HS256,priv-key=" + secret + ",unknown=1"},
		{"--auth-token=jwt,sign-method=HS256,pub-key=" + secret + ",priv-key=" + secret},
		{"--auth-token=jwt,sign-method=HS256,priv_key=" + secret},
		{"--auth-token=jwt,sign-method=HS256," + secret},
		{"--auth-token=simple,priv-key=" + secret},
		{"--auth-token=" + secret},
		{"--auth-token-type=jwt", "--auth-jwt-sign-method=HS256", "--auth-jwt-priv-key=" + secret},
	} {
		c, warnings, err := Parse(args, nil, nil)
		printed := fmt.Sprint(c.changed(), c.advice(), warnings, err)
		require.NotContains(t, printed, strings.TrimRight(secret, "="))
		require.Contains(t, printed, "(hidden: ")
	}
}

func TestParse_TokenOptionsWithoutEffectAreWarnedOf(t *testing.T) {
	c, _, err := Parse([]string{"--auth-token=simple,ttl=10m"}, nil, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"--auth-token=simple,ttl=10m has options without effect: ttl=10m"}, c.advice())
}
