package server

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

// fromFile returns the configuration of a file with the content.
func fromFile(t *testing.T, content string) (c *Config, path string, warnings []string, err error) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "etcd.yml")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	c, warnings, err = Parse([]string{"--config-file", path}, nil, nil)
	return c, path, warnings, err
}

func utf16le(s string) string {
	b := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(s)) {
		b = binary.LittleEndian.AppendUint16(b, unit)
	}
	return string(b)
}

func TestConfigFile_VariantsMeanTheSame(t *testing.T) {
	plain := "name: m1\npre-vote: false\nheartbeat-interval: 200\ngrpc-keepalive-timeout: 5000000000\nquota-backend-bytes: 8589934592\nmax-txn-ops: 1000\nlog-outputs: [stderr, stdout]\n" +
		"peer-transport-security:\n  skip-client-san-verification: true\n"
	for name, content := range map[string]string{
		"plain":          plain,
		"mark":           "\ufeff" + plain,
		"UTF-16":         utf16le(plain),
		"CRLF":           strings.ReplaceAll(plain, "\n", "\r\n"),
		"begin and end":  "---\n" + plain + "...\n",
		"quoted":         "'name': \"m1\"\n\"pre-vote\": 'false'\nheartbeat-interval: '200'\ngrpc-keepalive-timeout: \"5000000000\"\nquota-backend-bytes: \"8589934592\"\nmax-txn-ops: \"1000\"\nlog-outputs: 'stderr,stdout'\npeer-transport-security: {'skip-client-san-verification': 'true'}\n",
		"with units":     "name: m1\npre-vote: no\nheartbeat-interval: 200ms\ngrpc-keepalive-timeout: 5s\nquota-backend-bytes: 8GiB\nmax-txn-ops: 1_000\nlog-outputs:\n- stderr\n- stdout\npeer-transport-security: {skip-client-san-verification: on}\n",
		"numbers":        "name: m1\npre-vote: False\nheartbeat-interval: 0xC8\ngrpc-keepalive-timeout: 5e9\nquota-backend-bytes: 0x200000000\nmax-txn-ops: 1e3\nlog-outputs: stderr, stdout\npeer-transport-security: {skip-client-san-verification: TRUE}\n",
		"JSON":           `{"name": "m1", "pre-vote": false, "heartbeat-interval": 200, "grpc-keepalive-timeout": 5000000000, "quota-backend-bytes": 8589934592, "max-txn-ops": 1000, "log-outputs": ["stderr", "stdout"], "peer-transport-security": {"skip-client-san-verification": true}}`,
		"JSON with tabs": "{\n\t\"name\": \"\\u006d1\",\n\t\"pre-vote\": false,\n\t\"heartbeat-interval\": 200,\n\t\"grpc-keepalive-timeout\": 5000000000,\n\t\"quota-backend-bytes\": 8589934592,\n\t\"max-txn-ops\": 1000,\n\t\"log-outputs\": [\"stderr\", \"stdout\"],\n\t\"peer-transport-security\": {\n\t\t\"skip-client-san-verification\": true\n\t}\n}\n",
		"references":     "x: &x {name: other, pre-vote: false, heartbeat-interval: 200}\n<<: *x\nname: m1\ngrpc-keepalive-timeout: 5000000000\nquota-backend-bytes: 8589934592\nmax-txn-ops: 1000\nlog-outputs: [stderr, stdout]\npeer-transport-security: {skip-client-san-verification: true}\n",
	} {
		c, _, warnings, err := fromFile(t, content)
		require.NoError(t, err, name)
		require.NoError(t, c.Validate(), name)
		if name != "references" {
			require.Empty(t, warnings, name)
		}
		require.Equal(t, map[string]string{
			"name": "m1", "pre-vote": "false", "heartbeat-interval": "200", "grpc-keepalive-timeout": "5s", "quota-backend-bytes": "8589934592", "max-txn-ops": "1000",
			"log-outputs": "stderr,stdout", "peer-skip-client-san-verification": "true",
		}, c.changed(), name)
		require.Equal(t, 200*time.Millisecond, c.HeartbeatInterval)
	}
	c, _, _, err := fromFile(t, `{"name": "\ud83d\ude00\\ud83d\ud83d\ude01"}`)
	require.NoError(t, err)
	require.Equal(t, "\U0001F600\\ud83d\U0001F601", c.Name)
}

func TestConfigFile_ErrorsNameTheLine(t *testing.T) {
	for content, want := range map[string]string{
		"name: a\npre-vote: perhaps\n":                     ", line 2: pre-vote: perhaps: expected true or false",
		"name: a\nname2: b\n\tx: c\n":                      "line 3 is indented with a tab; YAML needs spaces",
		"name:\u00a0a\ndata-dir: b\n":                      "line 1 has a no-break space (U+00A0)",
		"{\n\t\"name\": \"a\"\n\t\"data-dir\": \"b\"}":     "neither YAML nor JSON: line 3: did not find expected ',' or '}'",
		"name: a\ncors: \"b\ndata-dir: c\n":                "while scanning a quoted scalar from line 2",
		"name: a\ncors: *b\n":                              "line 2: unknown anchor; text that begins with * needs quotes",
		"```\nname: a\n```\n":                              "line 1: found character that cannot start any token",
		"name: a\ndata-dir: caf\xe9\n":                     "line 2: the text is not valid UTF-8",
		"name: [a, b]\n":                                   "line 1: name: expected one value, not a list or a section",
		"cors: {a: b}\n":                                   "line 1: cors: expected a list, not a section",
		"peer-transport-security: 5\n":                     `line 1: expected keys with values`,
		"- name: a\n":                                      "line 1: expected keys with values",
		"name: " + strings.Repeat("a", maxConfigFile):      "the file is larger than 1048576 bytes",
		"x: &x\n  <<: *x\n<<: *x\n":                        "there are more than 10000 keys",
		"heartbeat-interval: -5\nelection-timeout: 1.5e99": ", line 1: heartbeat-interval: -5: expected a whole number of milliseconds",
	} {
		_, path, _, err := fromFile(t, content)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, path)
	}
}

func TestConfigFile_UnquotedPasswordsAreNotPrinted(t *testing.T) {
	for _, first := range "*&!%@`|>[{'\"" {
		_, _, warnings, err := fromFile(t, "discovery-config:\n  client:\n    auth:\n      password: "+string(first)+"Xy7$k\n")
		report := fmt.Sprint(warnings, err)
		require.Contains(t, report, "line ", "%c", first)
		require.NotContains(t, report, "Xy7", "%c", first)
	}
}

func TestConfigFile_UnknownKeysAreWarnedOf(t *testing.T) {
	c, path, warnings, err := fromFile(t, "name: a\npeer-transport-security: {cert-flie: x, client-cert-auth: false}\nsocket-options: {reuse-port: true, reuse-address: true}\nname: b\nexperimental-x: 1\n")
	require.NoError(t, err)
	require.Equal(t, []string{
		`key "name" is in ` + path + " twice, in lines 1 and 4; the last one counts",
		`unrecognized key "experimental-x" in ` + path + ", line 5",
		`unrecognized key "peer-transport-security.cert-flie" in ` + path + ", line 2",
	}, warnings)
	require.Equal(t, "b", c.Name)
	require.True(t, c.SocketReusePort && c.SocketReuseAddress)
}

func TestConfigFile_DoubtfulSettingsAreWarnedOf(t *testing.T) {
	_, path, warnings, err := fromFile(t, "grpc-keepalive-interval: 5000\ngrpc-keepalive-timeout: 5000000000\nwarning-apply-duration: 0\n")
	require.NoError(t, err)
	require.Equal(t, []string{path + ", line 1: grpc-keepalive-interval: 5000 means 5µs: a number without a unit counts nanoseconds"}, warnings)
	_, path, warnings, err = fromFile(t, "# nothing\n")
	require.NoError(t, err)
	require.Equal(t, []string{path + " has no settings: all are at their default"}, warnings)
}

func TestConfigFile_ReadsOnlyTheFirstDocument(t *testing.T) {
	for content, want := range map[string]string{
		"---\nname: a\n---\n# end\n---\n": "",
		"name: a\n---\n---\nname: b\n":    "has more than one document",
		"name: a\n---\n[\n":               "has more than one document",
	} {
		c, _, warnings, err := fromFile(t, content)
		require.NoError(t, err)
		require.Equal(t, "a", c.Name)
		require.Equal(t, want != "", len(warnings) > 0, content)
		require.Contains(t, strings.Join(warnings, "\n"), want)
	}
	_, path, warnings, err := fromFile(t, "---\n# nothing\n")
	require.NoError(t, err)
	require.Equal(t, []string{path + " has no settings: all are at their default"}, warnings)
	_, _, _, err = fromFile(t, "---\n# header\n---\nname: a\n")
	require.ErrorContains(t, err, "the first YAML document is empty")
	_, _, _, err = fromFile(t, "%YAML 1.2\n---\nname: a\n")
	require.ErrorContains(t, err, "line 1: only YAML 1.1 can be named")
}

func TestConfigFile_ObjectAsASection(t *testing.T) {
	for _, content := range []string{"log-rotation-config-json: {\"maxsize\": 5}\n", "log-rotation-config-json:\n  maxsize: 5\n", "log-rotation-config-json: '{\"maxsize\":5}'\n"} {
		c, _, _, err := fromFile(t, content)
		require.NoError(t, err)
		require.Equal(t, `{"maxsize":5}`, c.LogRotationJSON)
	}
}

func TestConfigFile_TheFirstMergedMappingCounts(t *testing.T) {
	c, _, warnings, err := fromFile(t, "<<: [{name: first}, {name: second, max-txn-ops: 7}]\n")
	require.NoError(t, err)
	require.Empty(t, warnings)
	require.Equal(t, "first", c.Name)
	require.EqualValues(t, 7, c.MaxTxnOps)
}

func TestConfigFile_ACommonNameInAListMayHaveAComma(t *testing.T) {
	c, _, _, err := fromFile(t, `peer-transport-security: {trusted-ca-file: ca.crt, allowed-cn: ["Example, Inc.", other]}`)
	require.NoError(t, err)
	require.Equal(t, []string{"Example, Inc.", "other"}, c.PeerAllow.CommonNames)
}

// Upstream's files have no such keys. Without them, a member with a file could not refuse revoked certificates.
func TestConfigFile_HasRevocationLists(t *testing.T) {
	c, _, warnings, err := fromFile(t, `
client-crl-file: clients.crl
peer-crl-file: peers.crl
client-transport-security: {trusted-ca-file: ca.crt}
peer-transport-security: {trusted-ca-file: ca.crt}`)
	require.NoError(t, err)
	require.Empty(t, warnings)
	require.Equal(t, "clients.crl", c.ClientCRLFile)
	require.Equal(t, "peers.crl", c.PeerCRLFile)
}

func TestConfigFile_NullMeansTheDefault(t *testing.T) {
	for _, content := range []string{
		"wal-dir: &none null\ndata-dir: *none\n",
		"wal-dir: w\nwal-dir:\n",
		"<<: {data-dir: d, log-outputs: [stdout], peer-transport-security: {allowed-cn: [a]}}\ndata-dir: ~\nlog-outputs:\npeer-transport-security: {allowed-cn: null}\n",
	} {
		c, _, _, err := fromFile(t, content)
		require.NoError(t, err, content)
		require.Empty(t, c.changed(), content)
	}
}

func TestConfigFile_ItemsMayBeAliases(t *testing.T) {
	c, _, _, err := fromFile(t, "name: &n stdout\npre-vote: &yes true\nlog-outputs: [*n]\nfeature-gates: {InitialCorruptCheck: *yes}\n"+
		"peer-transport-security: {trusted-ca-file: ca.crt, allowed-cn: [*n, null]}\n")
	require.NoError(t, err)
	require.Equal(t, "stdout", c.changed()["log-outputs"])
	require.Equal(t, []string{"stdout", ""}, c.PeerAllow.CommonNames)
}

func TestConfigFile_ARepeatedSectionIsWarnedOf(t *testing.T) {
	c, path, warnings, err := fromFile(t, "{<<: {socket-options: {reuse-port: true}}, socket-options: {reuse-address: true}}\n")
	require.NoError(t, err)
	require.Equal(t, []string{`section "socket-options" is in ` + path + " twice, in lines 1 and 1; the keys of both count"}, warnings)
	require.True(t, c.SocketReusePort && c.SocketReuseAddress)
}

func TestConfigFile_APasswordThatIsReadAsAKeyIsNotPrinted(t *testing.T) {
	for _, auth := range []string{"{username: u, password:xy7}", "{username: u, password: ab,xy7}"} {
		_, _, warnings, err := fromFile(t, "discovery-config:\n  client:\n    auth: "+auth+"\n")
		require.Contains(t, fmt.Sprint(warnings), "line 3")
		require.NotContains(t, fmt.Sprint(warnings, err), "xy7")
	}
}

func TestConfigFile_TheLastFeatureGatesCount(t *testing.T) {
	c, _, _, err := fromFile(t, "feature-gates: InitialCorruptCheck=true\nfeature-gates: CompactHashCheck=true\n")
	require.NoError(t, err)
	require.Equal(t, map[string]string{"feature-gates": "CompactHashCheck=true"}, c.changed())
}
