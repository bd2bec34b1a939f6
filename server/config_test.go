package server

import (
	"bytes"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"etcd.alt/internal/cert"
)

func TestConfig_Defaults(t *testing.T) {
	c, warnings, err := Parse(nil, nil, nil)
	require.NoError(t, err)
	require.Empty(t, warnings)
	require.NoError(t, c.Validate())
	require.Equal(t, "default.etcd", c.directory())
	require.Equal(t, filepath.Join("default.etcd", "member", "wal"), c.walDirectory())
	require.Equal(t, []string{"http://localhost:2379"}, urlStrings(c.ListenClientURLs))
}

func TestConfig_FlagsAndVariables(t *testing.T) {
	c, warnings, err := Parse(
		[]string{"--name", "m1", "-heartbeat-interval=50", "--unsafe-no-fsync"},
		[]string{"ETCD_ELECTION_TIMEOUT=2000", "ETCD_NONSENSE=1", "OTHER=x"}, nil)
	require.NoError(t, err)
	require.NoError(t, c.Validate())
	require.Equal(t, "m1.etcd", c.directory())
	require.Equal(t, 50*time.Millisecond, c.HeartbeatInterval)
	require.Equal(t, 2*time.Second, c.ElectionTimeout)
	require.True(t, c.UnsafeNoFsync)
	require.Equal(t, []string{"unrecognized environment variable ETCD_NONSENSE"}, warnings)
}

// Errors have the name of the flag, the variable or the key.
func TestConfig_Refusals(t *testing.T) {
	for _, tc := range []struct {
		args []string
		env  []string
		want string
	}{
		{args: []string{"--no-such-flag"}, want: "flag provided but not defined: -no-such-flag"},
		{args: []string{"--client-cert-auth="}, want: `--client-cert-auth="": expected true or false`},
		{args: []string{"stray"}, want: `"stray" is not a valid flag`},
		{args: []string{"--peer-client-cert-auth", "--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"}, want: "--peer-cert-allowed-cn=a: common names and host names exclude each other"},
		{args: []string{"--client-cert-auth", "--client-cert-allowed-hostname=a,,b"}, want: "--client-cert-allowed-hostname=a,,b: there is an empty name"},
		{args: []string{"--self-signed-cert-validity=101"}, want: "--self-signed-cert-validity=101: must be from 1 to 100 years"},
		{args: []string{"--client-key-file=x"}, want: "--client-key-file=x: --client-cert-file is required, too"},
		{args: []string{"--cors=example.com"}, want: `--cors=example.com: "example.com" is no origin`},
		{args: []string{"--listen-client-urls=unix://@abstract"}, want: "a socket must be a file"},
		{args: []string{"--logger=logrus"}, want: `--logger=logrus is not supported by this version: there is no other logger; only "zap" is accepted`},
		{args: []string{"--discovery-srv=example.com", "--initial-cluster=default=http://localhost:2380"}, want: "--initial-cluster=default=http://localhost:2380: only one of --initial-cluster, --discovery-srv and --discovery-endpoints may be given"},
		{args: []string{"--discovery-srv=example.com", "--discovery-endpoints=a:1", "--discovery-token=t"}, want: "--discovery-srv=example.com: only one of"},
		{env: []string{"ETCD_DISCOVERY_TOKEN=t"}, want: "ETCD_DISCOVERY_TOKEN=t: --discovery-endpoints is required, too"},
		{args: []string{"--discovery-endpoints=a:1,b:1"}, want: "--discovery-endpoints=a:1,b:1: --discovery-token is required, too"},
		{args: []string{"--discovery-cert=x"}, want: "--discovery-cert=x: --discovery-key is required, too"},
		{args: []string{"--discovery-endpoints=a:1", "--discovery-token=t", "--discovery-request-timeout=0"}, want: "--discovery-request-timeout=0s: must be above 0s"},
		{env: []string{"ETCD_AUTH_TOKEN=jwt"}, want: `ETCD_AUTH_TOKEN=jwt: jwt needs a key: pub-key, priv-key or jwks`},
		{args: []string{"--auth-token=opaque"}, want: `--auth-token=opaque: "opaque" is not a kind of token: it must be simple or jwt`},
		{args: []string{"--auth-token=simple", "--auth-jwt-pub-key=a.pub"}, want: "--auth-jwt-pub-key and --auth-token are two spellings of one setting"},
		{args: []string{"--auth-token-type=jwt"}, env: []string{"ETCD_AUTH_TOKEN=simple"}, want: "--auth-token-type and --auth-token are two spellings"},
		{args: []string{"--auth-token-type=jwt", "--auth-jwt-pub-key=a.pub"}, want: "--auth-jwt-sign-method is needed"},
		{args: []string{"--auth-jwt-pub-key=a.pub"}, want: "need --auth-token-type jwt"},
		{args: []string{"--auto-tls", "--listen-client-urls=http://127.0.0.1:1,https://127.0.0.1:1", "--listen-client-http-urls=https://127.0.0.1:1", "--advertise-client-urls=http://127.0.0.1:1"}, want: "must have the same schemes in both lists"},
		{args: []string{"--peer-auto-tls", "--peer-client-cert-auth", "--listen-peer-urls=https://127.0.0.1:1"}, want: "no member would accept a self-signed certificate"},
		{args: []string{"--bcrypt-cost=3"}, want: "--bcrypt-cost=3: must be from 4 to 31"},
		{args: []string{"--bcrypt-cost=32"}, want: "--bcrypt-cost=32: must be from 4 to 31"},
		{args: []string{"--auth-token-ttl=5ms"}, want: "--auth-token-ttl=5ms: expected a whole number of seconds"},
		{args: []string{"--name=a"}, env: []string{"ETCD_NAME=b"}, want: "conflicting environment variable is shadowed"},
		{env: []string{"ETCD_HEARTBEAT_INTERVAL=fast"}, want: "ETCD_HEARTBEAT_INTERVAL=fast: expected a whole number of milliseconds"},
		{args: []string{"--heartbeat-interval=0"}, want: "--heartbeat-interval=0: must be above 0 milliseconds"},
		{args: []string{"--election-timeout=400"}, want: "--election-timeout=400: must be at least 500 milliseconds, 5 times --heartbeat-interval=100"},
		{args: []string{"--watch-progress-notify-interval=-1s"}, want: "must be 0, or at least 100ms"},
		{args: []string{"--election-timeout=60000"}, want: "--election-timeout=60000: must be above 0 and at most 50000 milliseconds"},
		{args: []string{"--listen-client-urls=http://127.0.0.1:1"}, want: "--advertise-client-urls is required"},
		{args: []string{"--advertise-client-urls="}, want: `--advertise-client-urls="": must have at least one URL`},
		{args: []string{"--listen-client-urls=http://127.0.0.1:1", "--advertise-client-urls=,"}, want: `--advertise-client-urls="": must have at least one URL`},
		{args: []string{"--listen-client-urls=http://example.com:1", "--advertise-client-urls=http://x:1"}, want: "not a domain name"},
		{args: []string{"--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=http://x:1"}, want: "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 with HTTPS scheme"},
		{args: []string{"--listen-client-urls=unixs:///tmp/s", "--advertise-client-urls=http://x:1"}, want: "must be provided for client url unixs:///tmp/s"},
		{args: []string{"--listen-metrics-urls=https://127.0.0.1:1"}, want: "must be provided for metrics url https://127.0.0.1:1"},
		{args: []string{"--listen-peer-urls=https://127.0.0.1:1"}, want: "(--peer-cert-file, --peer-key-file) must be provided for peer url https://127.0.0.1:1"},
		{args: []string{"--cert-file=x"}, want: "--cert-file=x: --key-file is required, too"},
		{args: []string{"--tls-min-version=SSL3"}, want: "--tls-min-version=SSL3: expected TLS1.2 or TLS1.3"},
		{args: []string{"--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"}, want: "--tls-min-version=TLS1.3: --tls-min-version (TLS1.3) is above --tls-max-version (TLS1.2)"},
		{args: []string{"--cipher-suites=ROT13"}, want: "--cipher-suites=ROT13: must be names of cipher suites, such as TLS_"},
		{args: []string{"--listen-client-urls=ftp://127.0.0.1:1"}, want: "URL scheme must be http, https, unix, or unixs"},
		{args: []string{"--listen-client-urls=http://127.0.0.1"}, want: `does not have the form "host:port"`},
		{args: []string{"--peer-key-file=x"}, want: "--peer-key-file=x: --peer-cert-file is required, too"},
		{args: []string{"--initial-cluster=default"}, want: `--initial-cluster=default: "default" is not of the form name=url`},
		{args: []string{"--initial-cluster=default=localhost:2380"}, want: `--initial-cluster=default=localhost:2380: "default=localhost:2380": URL scheme`},
		{args: []string{"--initial-cluster-state=new", "--initial-cluster=default=http://localhost:2380,=http://localhost:2381"}, want: `"=http://localhost:2381" is not of the form name=url`},
		{args: []string{"--initial-advertise-peer-urls=unix:///s", "--initial-cluster=default=unix:///s,b=http://b:1"}, want: "--initial-advertise-peer-urls=unix:///s: must be one or more http or https URLs"},
		{args: []string{"--initial-cluster-state=old"}, want: "--initial-cluster-state=old: must be one of new, existing"},
		{args: []string{"--metrics=all"}, want: "--metrics=all: must be one of basic, extensive"},
		{args: []string{"--log-format=xml"}, want: "--log-format=xml: must be one of json, console"},
		{args: []string{"--config-file=/nowhere/x.yml"}, want: "--config-file /nowhere/x.yml: open /nowhere/x.yml"},
	} {
		c, _, err := Parse(tc.args, tc.env, nil)
		if err == nil {
			err = c.Validate()
		}
		require.ErrorContains(t, err, tc.want, "%v %v", tc.args, tc.env)
	}
}

// At a first start, --initial-cluster must fit the other settings of this member. A
// start that fails leaves no data. If there is data, the flag is ignored.
func TestInitialCluster_MustFitThisMember(t *testing.T) {
	t.Parallel()
	for cluster, want := range map[string]string{
		"a=http://localhost:2380,b=http://localhost:2381":       `--initial-cluster does not name this member, --name "default"`,
		"default=http://localhost:9":                            `--initial-cluster has http://localhost:9 of this member, "default", and --initial-advertise-peer-urls has http://localhost:2380`,
		"default=http://localhost:2380,b=http://localhost:2380": `http://localhost:2380 is the peer URL of "default" and of "b"`,
	} {
		for _, state := range []string{stateNew, stateExisting} {
			c := testConfig(t)
			c.InitialCluster, c.InitialClusterState = cluster, state
			m, err := Start(t.Context(), c, zap.NewNop())
			if err == nil {
				m.Close()
			}
			require.ErrorContains(t, err, want, cluster)

			c.InitialCluster, c.InitialClusterState = "", stateNew
			require.NoError(t, start(t, c).Close())
			c.InitialCluster, c.InitialClusterState = cluster, state
			require.NoError(t, start(t, c).Close(), cluster)
		}
	}
}

// "etcdctl member add" prints a member that has not started yet as "=url".
func TestInitialCluster_MembersThatHaveNotStarted(t *testing.T) {
	c, _, err := Parse([]string{"--initial-cluster=a=http://localhost:1,=http://localhost:2,=http://localhost:3,default=http://localhost:2380", "--initial-cluster-state=existing"}, nil, nil)
	require.NoError(t, err)
	require.NoError(t, c.Validate())
	members, self, err := c.initialCluster().Members(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"http://localhost:2380"}, self.PeerURLs)
	var names []string
	for _, one := range members {
		require.Len(t, one.PeerURLs, 1)
		names = append(names, one.Name)
	}
	require.Equal(t, []string{"a", "", "", "default"}, names)
}

func TestStart_DirectoriesThatCannotBeRead(t *testing.T) {
	t.Parallel()
	file, link := filepath.Join(t.TempDir(), "file"), filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Symlink("nowhere", link))
	for path, want := range map[string]string{file: ": not a directory", link: " is a symbolic link to nowhere"} {
		for flag, set := range map[string]func(*Config){"--data-dir": func(c *Config) { c.DataDir = path }, "--wal-dir": func(c *Config) { c.WALDir = path }} {
			c := testConfig(t)
			set(c)
			_, err := Start(t.Context(), c, zap.NewNop())
			require.ErrorContains(t, err, flag+": ")
			require.ErrorContains(t, err, path+want)
		}
	}
}

// The settings of tokens have two spellings. Both work as flags, as variables and in a
// file.
func TestAuthToken_HasTwoSpellings(t *testing.T) {
	c, _, err := Parse(nil, nil, nil)
	require.NoError(t, err)
	require.False(t, c.AuthToken.JWT)
	require.Equal(t, uint(10), c.BcryptCost)
	require.Equal(t, 5*time.Minute, c.AuthTokenTTL)

	path := filepath.Join(t.TempDir(), "etcd.yml")
	require.NoError(t, os.WriteFile(path, []byte("auth-token: jwt,pub-key=a.pub,priv-key=a,sign-method=RS512\nbcrypt-cost: 12\nauth-token-ttl: 60\n"), 0o600))
	older := filepath.Join(t.TempDir(), "etcd.yml")
	require.NoError(t, os.WriteFile(older, []byte("auth-token-type: jwt\nauth-jwt-pub-key: a.pub\nauth-jwt-priv-key: a\nauth-jwt-sign-method: RS512\n"), 0o600))
	for _, tc := range []struct{ args, env []string }{
		{args: []string{"--auth-token", "jwt,pub-key=a.pub,priv-key=a,sign-method=RS512"}},
		{env: []string{"ETCD_AUTH_TOKEN=jwt,pub-key=a.pub,priv-key=a,sign-method=RS512"}},
		{args: []string{"--config-file", path}},
		{args: []string{"--auth-token-type=jwt", "--auth-jwt-pub-key=a.pub", "--auth-jwt-priv-key=a", "--auth-jwt-sign-method=RS512"}},
		{args: []string{"--auth-token-type=jwt", "--auth-jwt-pub-key=a.pub"}, env: []string{"ETCD_AUTH_JWT_PRIV_KEY=a", "ETCD_AUTH_JWT_SIGN_METHOD=RS512"}},
		{args: []string{"--config-file", older}},
	} {
		c, warnings, err := Parse(tc.args, tc.env, nil)
		require.NoError(t, err, "%v", tc)
		require.NoError(t, c.Validate())
		require.Empty(t, warnings)
		require.True(t, c.AuthToken.JWT)
		require.Equal(t, []string{"a.pub"}, c.AuthToken.PublicKeys)
		require.Equal(t, "a", c.AuthToken.PrivateKey)
		require.Equal(t, "RS512", c.AuthToken.SignMethod)
		require.Equal(t, 5*time.Minute, c.AuthToken.TTL)
	}
	c, _, err = Parse([]string{"--config-file", path}, nil, nil)
	require.NoError(t, err)
	require.Equal(t, uint(12), c.BcryptCost)
	require.Equal(t, time.Minute, c.AuthTokenTTL)
}

func TestConfigFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "etcd.yml")
	write := func(text string) { require.NoError(t, os.WriteFile(path, []byte(text), 0o600)) }
	write(`
name: m2
data-dir: /var/lib/x
heartbeat-interval: 200
grpc-keepalive-interval: 60000000000
listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2
advertise-client-urls: http://127.0.0.1:1
log-outputs: [stdout, /tmp/x.log]
max-request-bytes: 1048576
zebra: 1
`)
	c, warnings, err := Parse([]string{"--name=ignored", "--config-file", path}, []string{"ETCD_DATA_DIR=ignored"}, nil)
	require.NoError(t, err)
	require.Equal(t, "m2", c.Name)
	require.Equal(t, "/var/lib/x", c.DataDir)
	require.Equal(t, 200*time.Millisecond, c.HeartbeatInterval)
	require.Equal(t, time.Minute, c.KeepAliveInterval)
	require.Equal(t, []string{"stdout", "/tmp/x.log"}, c.LogOutputs)
	require.Len(t, c.ListenClientURLs, 2)
	require.Equal(t, uint(1<<20), c.MaxRequestBytes)
	require.Equal(t, []string{
		"all settings come from the configuration file " + path + "; flags and variables are ignored: --name, ETCD_DATA_DIR",
		`unrecognized key "zebra" in ` + path + ", line 10",
	}, warnings)

	write(`
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]
tls-min-version: TLS1.2
cert-file: ignored
client-transport-security:
  cert-file: a.crt
  key-file: a.key
  trusted-ca-file: ca.crt
  client-cert-auth: true
  auto-tls: false
  allowed-hostname:
`)
	c, warnings, err = Parse([]string{"--config-file", path}, nil, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"a.crt", "a.key", "ca.crt"}, []string{c.ClientCertFile, c.ClientKeyFile, c.ClientTrustedCAFile})
	require.True(t, c.ClientCertAuth)
	require.Len(t, c.TLSProtocol.CipherSuites, 2)
	require.Equal(t, []string{`unrecognized key "cert-file" in ` + path + ", line 4"}, warnings)
	write(`
self-signed-cert-validity: 2
cors: https://a.example,https://b.example
host-whitelist: a.example
client-transport-security:
  client-cert-auth: true
  auto-tls: true
  allowed-cn: [alice, bob]
  client-cert-file: c.crt
  client-key-file: c.key
peer-transport-security: {auto-tls: true, skip-client-san-verification: true, allowed-hostname: [], allowed-cn: }
`)
	c, warnings, err = Parse([]string{"--config-file", path}, nil, nil)
	require.NoError(t, err)
	require.Empty(t, warnings)
	require.NoError(t, c.Validate())
	require.True(t, c.ClientAutoTLS && c.PeerAutoTLS && c.PeerSkipOrigin)
	require.Equal(t, []string{"alice", "bob"}, c.ClientAllow.CommonNames)
	require.Equal(t, cert.Names{}, c.PeerAllow)
	require.Equal(t, uint(2), c.SelfSignedYears)
	require.Equal(t, []string{"c.crt", "c.key"}, []string{c.DialCertFile, c.DialKeyFile})
	require.Equal(t, []string{"https://a.example", "https://b.example"}, c.CORS)
	require.Equal(t, []string{"a.example"}, c.HostWhitelist)
	write("client-transport-security: {client-cert-auth: true, allowed-cn: [a], allowed-hostname: [b]}\n")
	c, _, err = Parse([]string{"--config-file", path}, nil, nil)
	require.NoError(t, err)
	require.ErrorContains(t, c.Validate(), path+", line 1: client-transport-security.allowed-hostname: b: common names and host names exclude each other")
	write("client-transport-security: {client-cert-auth: perhaps}\n")
	_, _, err = Parse([]string{"--config-file", path}, nil, nil)
	require.ErrorContains(t, err, path+", line 1: client-transport-security.client-cert-auth: perhaps: expected true or false")

	write("grpc-keepalive-interval: 10\ngrpc-keepalive-timeout: soon\n")
	_, _, err = Parse(nil, []string{"ETCD_CONFIG_FILE=" + path}, nil)
	require.ErrorContains(t, err, path+", line 2: grpc-keepalive-timeout: soon: expected a duration with its unit, such as 500ms, 5s or 2h, or a number of nanoseconds")
	write("a: [\n")
	_, _, err = Parse([]string{"--config-file", path}, nil, nil)
	require.ErrorContains(t, err, path)
}

func TestHelp_NamesEverySetting(t *testing.T) {
	var out bytes.Buffer
	_, _, err := Parse([]string{"--help"}, nil, &out)
	require.ErrorIs(t, err, ErrHelp)
	for _, s := range settings(Default()) {
		if s.name == "" {
			require.NotEmpty(t, s.fileKey)
			continue
		}
		if s.foreign != nil && s.foreign.treatment == obsolete {
			continue
		}
		require.Contains(t, out.String(), "--"+s.name+" ")
		require.NotEmpty(t, s.help)
	}
	_, _, err = Parse([]string{"--version"}, nil, &out)
	require.ErrorIs(t, err, ErrVersion)
}

func TestExitStatus(t *testing.T) {
	var out, errs bytes.Buffer
	require.Equal(t, 0, Main([]string{"--version"}, nil, &out, &errs))
	require.Regexp(t, `^etcd Version: 3\.7\.1\nGit SHA: .*\nGo Version: go.*\nGo OS/Arch: .*/.*\n$`, out.String())
	require.Equal(t, 2, Main([]string{"--bogus"}, nil, &out, &errs))
	require.Equal(t, 1, Main([]string{"--log-level=loud"}, nil, &out, &errs))
	require.Contains(t, errs.String(), "--log-level")
}

// Templates of the form "loopback and the address of the node" may name an address twice.
func TestCheckListen_AcceptsAZone(t *testing.T) {
	require.NoError(t, checkListen(url.URL{Scheme: "http", Host: "[fe80::1%eth0]:1"}))
}

func TestConfig_ARepeatedListenURLCountsOnce(t *testing.T) {
	c, _, err := Parse([]string{"--listen-peer-urls=http://127.0.0.1:1,http://127.0.0.1:0,http://127.0.0.1:1,http://127.0.0.1:0"}, nil, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"http://127.0.0.1:0", "http://127.0.0.1:0", "http://127.0.0.1:1"}, urlStrings(c.ListenPeerURLs))
}

// A single member needs no peer port, and released versions start without one.
func TestConfig_NoPeerURLIsWarnedOf(t *testing.T) {
	c, _, err := Parse([]string{"--listen-peer-urls="}, nil, nil)
	require.NoError(t, err)
	require.NoError(t, c.Validate())
	require.Equal(t, []string{`--listen-peer-urls="" has no URL: no other member can connect to this one`}, c.advice())
}
