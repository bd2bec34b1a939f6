package server

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd.alt/internal/auth/password"
	"etcd.alt/internal/compactor"
)

// A setting is one row of the table.
type setting struct {
	section string
	name    string // of the flag; empty: only configuration files have the setting
	fileKey string // the path in a configuration file, "section.key"; empty: name
	help    string
	// value parses and prints the setting. In a table bound to Default(), its String method returns the default.
	value flag.Value
	check check
	// foreign is set for a setting of upstream's that has no effect here.
	foreign *foreign
}

// A check reports whether the value of one setting is valid. Checks that need several
// settings are in validate.go.
type check struct {
	allowed string // which values are valid, with their unit
	valid   func() bool
}

// key returns the path of the setting in a configuration file; empty if files do not
// have the setting.
func (s *setting) key() string {
	if s.fileKey == absent {
		return ""
	}
	return cmp.Or(s.fileKey, s.name)
}

// id returns the name of the setting in Config.given.
func (s *setting) id() string { return cmp.Or(s.name, s.fileKey) }

// absent is the key of a setting that configuration files do not have.
const absent = "-"

// variableOf returns the environment variable of a flag.
func variableOf(name string) string {
	return "ETCD_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

func oneOf(value *string, allowed ...string) check {
	return check{"one of " + strings.Join(allowed, ", "), func() bool { return slices.Contains(allowed, *value) }}
}

func between[T uint | time.Duration](value *T, least, most T, unit string) check {
	return check{strings.TrimSpace(fmt.Sprintf("from %v to %v %s", least, most, unit)), func() bool { return *value >= least && *value <= most }}
}

const (
	// maxRequestBytes bounds --max-request-bytes.
	maxRequestBytes = 64 << 20
	// maxSelfSignedYears bounds --self-signed-cert-validity.
	maxSelfSignedYears = 100
	// leastProgressInterval bounds --watch-progress-notify-interval.
	leastProgressInterval = 100 * time.Millisecond
)

// settings returns the table, bound to c.
func settings(c *Config) []setting {
	return slices.Concat(memberSettings(c), clusteringSettings(c), discoverySettings(c), loggingSettings(c), securitySettings(c), authSettings(c), unsafeSettings(c), foreignSettings())
}

func memberSettings(c *Config) []setting {
	return inSection("Member", []setting{
		{name: "name", help: "human readable name of this member", value: (*text)(&c.Name)},
		{name: "data-dir", help: "directory of the member's data; empty means <name>.etcd", value: (*text)(&c.DataDir)},
		{name: "wal-dir", help: "directory of the raft log, if it has a disk of its own", value: (*text)(&c.WALDir)},
		{name: "snap-db-placeholder", help: "write a short text to member/snap/db, for scripts that take a member without that file for empty; the file is no backup", value: (*boolean)(&c.SnapDBPlaceholder)},
		{name: "archive-dir", help: "directory of the archive, from which any state of the last days can be restored; empty means none", value: (*text)(&c.ArchiveDir)},
		{name: "archive-retention", help: "how far back the archive goes", value: (*duration)(&c.ArchiveRetention), check: check{"at least 1h", func() bool { return c.ArchiveRetention >= time.Hour }}},
		{name: "listen-client-urls", help: "URLs to serve clients on", value: listenURLs{(*urls)(&c.ListenClientURLs)}},
		{name: "listen-client-http-urls", help: "URLs to serve HTTP/1.1 and JSON on; if set, --listen-client-urls serve gRPC alone", value: listenURLs{(*urls)(&c.ListenClientHTTPURLs)}},
		{name: "listen-peer-urls", help: "URLs to serve other members on", value: listenURLs{(*urls)(&c.ListenPeerURLs)}},
		{name: "socket-reuse-port", fileKey: "socket-options.reuse-port", help: "set SO_REUSEPORT on listeners", value: (*boolean)(&c.SocketReusePort)},
		{name: "socket-reuse-address", fileKey: "socket-options.reuse-address", help: "set SO_REUSEADDR on listeners; it is always set", value: (*boolean)(&c.SocketReuseAddress)},
		{name: "heartbeat-interval", help: "milliseconds between heartbeats; one tick of the logical clock", value: (*millis)(&c.HeartbeatInterval),
			check: check{"above 0 milliseconds", func() bool { return c.HeartbeatInterval > 0 }}},
		{name: "election-timeout", help: "milliseconds without a leader after which an election begins; at least 5 times --heartbeat-interval", value: (*millis)(&c.ElectionTimeout),
			check: check{fmt.Sprintf("above 0 and at most %d milliseconds", maxElectionTimeout.Milliseconds()), func() bool { return c.ElectionTimeout > 0 && c.ElectionTimeout <= maxElectionTimeout }}},
		{name: "max-txn-ops", help: "maximum number of operations in each list of a transaction", value: (*number)(&c.MaxTxnOps)},
		{name: "max-request-bytes", help: "maximum size of a request in the raft log, in bytes", value: (*byteCount)(&c.MaxRequestBytes), check: between(&c.MaxRequestBytes, 1, maxRequestBytes, "bytes")},
		{name: "max-concurrent-streams", help: "maximum number of streams that a connection may have open; the default stands for 1048576", value: (*number32)(&c.MaxConcurrentStreams)},
		{name: "grpc-keepalive-min-time", help: "shortest time between two pings of a client; a client that pings more often is disconnected; 0 means 5s", value: (*duration)(&c.KeepAliveMinTime)},
		{name: "grpc-keepalive-interval", help: "time after which a silent connection is pinged; 0 means 2h", value: (*duration)(&c.KeepAliveInterval)},
		{name: "grpc-keepalive-timeout", help: "time that a client has to answer such a ping; 0 means 20s", value: (*duration)(&c.KeepAliveTimeout)},
		{name: "quota-backend-bytes", help: "bytes of live history above which writes are refused; 0 means 2 GiB, a negative number no limit", value: (*size)(&c.QuotaBytes)},
		{name: "cache-bytes", help: "memory for frequently read values, in bytes; auto follows the size of the data and the memory of the container or machine", value: (*cacheSize)(&c.CacheBytes),
			check: check{"auto, or at least 0 bytes", func() bool { return c.CacheBytes >= 0 || c.CacheBytes == AutomaticCache }}},
		{name: "watch-progress-notify-interval", help: "time between two progress notifications of a watch that asks for them; 0 means 10m", value: (*duration)(&c.WatchProgressInterval),
			check: check{"0, or at least 100ms", func() bool { return c.WatchProgressInterval == 0 || c.WatchProgressInterval >= leastProgressInterval }}},
		{name: "enable-grpc-gateway", help: "serve the RPCs as JSON over HTTP, under /v3/", value: (*boolean)(&c.EnableGRPCGateway)},
		{name: "enable-console", help: "serve a page for browsers under /console/; it needs --enable-grpc-gateway", value: (*boolean)(&c.EnableConsole)},
		{name: "listen-console-urls", help: "URLs to serve the console on; if set, the client URLs do not serve it", value: listenURLs{(*urls)(&c.ListenConsoleURLs)}},
		{name: "memory-mlock", help: "lock the memory of the process, so that no key reaches the swap space", value: (*boolean)(&c.MemoryLock)},
		{name: "feature-gates", help: "feature gates to switch, Name=true,... (see docs/configuration.md)", value: (*featureGates)(c)},
	})
}

func clusteringSettings(c *Config) []setting {
	return inSection("Clustering", []setting{
		{name: "advertise-client-urls", help: "client URLs that the cluster publishes; required with --listen-client-urls", value: (*urls)(&c.AdvertiseClientURLs)},
		{name: "initial-advertise-peer-urls", help: "peer URLs that the cluster publishes; the member's id is made of them", value: (*urls)(&c.InitialAdvertisePeerURLs),
			check: check{"one or more http or https URLs; or one socket, in a cluster of one member", c.canBeDialed}},
		{name: "initial-cluster", help: "first members of the cluster, name=url,...; ignored once there is data", value: (*initialCluster)(&c.InitialCluster)},
		{name: "initial-cluster-state", help: "new, or existing to join a cluster; ignored once there is data", value: (*word)(&c.InitialClusterState), check: oneOf(&c.InitialClusterState, stateNew, stateExisting)},
		{name: "initial-cluster-token", help: "salt of the ids of cluster and members", value: (*text)(&c.InitialClusterToken)},
		{name: "strict-reconfig-check", help: "refuse membership changes that endanger the quorum", value: (*boolean)(&c.StrictReconfigCheck)},
		{name: "pre-vote", help: "ask the other members before an election, so that a member that was cut off does not disturb the cluster", value: (*boolean)(&c.PreVote)},
		{name: "max-learners", help: "maximum number of learners in the cluster; it must be the same on every member", value: (*number)(&c.MaxLearners)},
		{name: "auto-compaction-mode", help: "unit of --auto-compaction-retention: periodic or revision", value: (*word)(&c.AutoCompactionMode), check: oneOf(&c.AutoCompactionMode, compactor.ModePeriodic, compactor.ModeRevision)},
		{name: "auto-compaction-retention", help: "history to keep: a duration or a number of hours (periodic), or a number of revisions (revision); 0 keeps all", value: (*text)(&c.AutoCompactionRetention)},
		{name: "corrupt-check-time", help: "time between two comparisons of all members' data by the leader; 0: never", value: (*duration)(&c.CorruptCheckTime)},
		{name: "repair-corruption", help: "if the alarm CORRUPT is raised for this member at its start, replace its state by that of another member, and disarm the alarm", value: (*boolean)(&c.RepairCorruption)},
		{name: "compact-hash-check-time", help: "time between two comparisons of compaction hashes by the leader, with the feature gate CompactHashCheck", value: (*duration)(&c.CompactHashCheckTime),
			check: check{"above 0s", func() bool { return c.CompactHashCheckTime > 0 || !c.CompactHashCheck }}},
	})
}

func loggingSettings(c *Config) []setting {
	return inSection("Logging and monitoring", []setting{
		{name: "log-level", help: "debug, info, warn, error, panic or fatal", value: (*word)(&c.LogLevel), check: oneOf(&c.LogLevel, "debug", "info", "warn", "error", "dpanic", "panic", "fatal")},
		{name: "log-format", help: "json or console", value: (*word)(&c.LogFormat), check: oneOf(&c.LogFormat, "json", "console")},
		{name: "log-outputs", help: "default, stderr, stdout, systemd/journal or paths of files", value: (*outputs)(&c.LogOutputs), check: check{"at least one output, and none that is empty", func() bool { return len(c.LogOutputs) > 0 && !slices.Contains(c.LogOutputs, "") }}},
		{name: "enable-log-rotation", help: "rotate the log file; --log-outputs must have exactly one", value: (*boolean)(&c.LogRotation)},
		{name: "log-rotation-config-json", help: "limits of log rotation: maxsize in MB (0: 100), maxage in days and maxbackups (0: no limit), localtime, compress", value: (*jsonObject)(&c.LogRotationJSON)},
		{name: "listen-metrics-urls", help: "further URLs for /metrics, /health, /livez, /readyz", value: listenURLs{(*urls)(&c.ListenMetricsURLs)}},
		{name: "warning-apply-duration", help: "entries that take longer to apply are logged, and counted as slow", value: (*duration)(&c.WarningApplyDuration)},
		{name: "warning-unary-request-duration", help: "requests that take longer are logged; 0: none", value: (*duration)(&c.WarningUnaryDuration)},
		{name: "enable-pprof", help: "serve profiles of this process under /debug/pprof/ on client ports, without authentication; --log-level=debug does, too", value: (*boolean)(&c.EnablePprof)},
		{name: "enable-distributed-tracing", help: "send spans of unary calls to an OpenTelemetry collector", value: (*boolean)(&c.DistributedTracing)},
		{name: "distributed-tracing-address", help: "host and port of the collector, which serves OTLP over gRPC without TLS", value: (*text)(&c.TracingAddress),
			check: check{"host:port, such as localhost:4317", func() bool { return isCollector(c.TracingAddress) || !c.DistributedTracing && c.TracingAddress != "" }}},
		{name: "distributed-tracing-service-name", help: "name of the service in all spans", value: (*text)(&c.TracingServiceName),
			check: check{"at least one character", func() bool { return c.TracingServiceName != "" }}},
		{name: "distributed-tracing-instance-id", help: "id of this member in all spans; empty means none", value: (*text)(&c.TracingInstanceID)},
		{name: "distributed-tracing-sampling-rate", help: "traces to sample, of a million that begin at this member; a trace that begins at the client is sampled if the client has sampled it", value: (*number)(&c.TracingSamplingRate),
			check: check{fmt.Sprintf("from 0 to %d", maxSamplingRate), func() bool { return c.TracingSamplingRate <= maxSamplingRate || !c.DistributedTracing }}},
		{name: "metrics", help: "basic, or extensive: with the durations of calls", value: (*word)(&c.Metrics), check: oneOf(&c.Metrics, "basic", "extensive")},
	})
}

func securitySettings(c *Config) []setting {
	return inSection("Security", []setting{
		{name: "cert-file", fileKey: "client-transport-security.cert-file", help: "certificate for clients on https and unixs URLs", value: (*text)(&c.ClientCertFile)},
		{name: "key-file", fileKey: "client-transport-security.key-file", help: "key of --cert-file", value: (*text)(&c.ClientKeyFile)},
		{name: "trusted-ca-file", fileKey: "client-transport-security.trusted-ca-file", help: "CA of client certificates; if set, clients need one", value: (*text)(&c.ClientTrustedCAFile)},
		{name: "client-cert-auth", fileKey: "client-transport-security.client-cert-auth", help: "require a client certificate; without --trusted-ca-file the system's CAs are used", value: (*boolean)(&c.ClientCertAuth)},
		{name: "client-crl-file", help: "revoked client certificates, PEM or DER", value: (*text)(&c.ClientCRLFile)},
		{name: "client-cert-allowed-hostname", fileKey: "client-transport-security.allowed-hostname", help: "host names; a client certificate must have one of them", value: (*list)(&c.ClientAllow.Hosts)},
		{fileKey: "client-transport-security.allowed-cn", help: "common names; a client certificate must have one of them", value: (*list)(&c.ClientAllow.CommonNames)},
		{name: "auto-tls", fileKey: "client-transport-security.auto-tls", help: "use a self-signed certificate for clients if --cert-file is empty", value: (*boolean)(&c.ClientAutoTLS)},
		{name: "client-cert-file", fileKey: "client-transport-security.client-cert-file", help: "certificate for dialing client ports; this program dials none, and only checks the file", value: (*text)(&c.DialCertFile)},
		{name: "client-key-file", fileKey: "client-transport-security.client-key-file", help: "key of --client-cert-file", value: (*text)(&c.DialKeyFile)},
		{name: "peer-cert-file", fileKey: "peer-transport-security.cert-file", help: "certificate for other members on https URLs", value: (*text)(&c.PeerCertFile)},
		{name: "peer-key-file", fileKey: "peer-transport-security.key-file", help: "key of --peer-cert-file", value: (*text)(&c.PeerKeyFile)},
		{name: "peer-client-cert-file", fileKey: "peer-transport-security.client-cert-file", help: "certificate for dialing other members; empty means --peer-cert-file", value: (*text)(&c.PeerClientCertFile)},
		{name: "peer-client-key-file", fileKey: "peer-transport-security.client-key-file", help: "key of --peer-client-cert-file", value: (*text)(&c.PeerClientKeyFile)},
		{name: "peer-trusted-ca-file", fileKey: "peer-transport-security.trusted-ca-file", help: "CA of other members' certificates; if set, members need one", value: (*text)(&c.PeerTrustedCAFile)},
		{name: "peer-client-cert-auth", fileKey: "peer-transport-security.client-cert-auth", help: "require a certificate of other members; without --peer-trusted-ca-file the system's CAs are used", value: (*boolean)(&c.PeerClientCertAuth)},
		{name: "peer-crl-file", help: "revoked certificates of other members, PEM or DER", value: (*text)(&c.PeerCRLFile)},
		{name: "peer-cert-allowed-cn", fileKey: "peer-transport-security.allowed-cn", help: "common names; another member's certificate must have one of them", value: (*list)(&c.PeerAllow.CommonNames)},
		{name: "peer-cert-allowed-hostname", fileKey: "peer-transport-security.allowed-hostname", help: "host names; another member's certificate must have one of them", value: (*list)(&c.PeerAllow.Hosts)},
		{name: "peer-skip-client-san-verification", fileKey: "peer-transport-security.skip-client-san-verification", help: "accept another member's certificate from addresses that it does not name", value: (*boolean)(&c.PeerSkipOrigin)},
		{name: "peer-auto-tls", fileKey: "peer-transport-security.auto-tls", help: "use a self-signed certificate for other members if --peer-cert-file is empty, and accept any of theirs", value: (*boolean)(&c.PeerAutoTLS)},
		{name: "self-signed-cert-validity", help: "years that a self-signed certificate is valid", value: (*number)(&c.SelfSignedYears), check: between(&c.SelfSignedYears, 1, maxSelfSignedYears, "years")},
		{name: "cors", help: "origins whose pages may use the HTTP interface, or * for all", value: (*list)(&c.CORS)},
		{name: "host-whitelist", help: "host names that HTTP requests without TLS may have, or * for all", value: (*list)(&c.HostWhitelist)},
		{name: "tls-min-version", help: "oldest version of TLS: TLS1.2 or TLS1.3", value: (*tlsVersion)(&c.TLSProtocol.MinVersion)},
		{name: "tls-max-version", help: "newest version of TLS: TLS1.2 or TLS1.3; empty means the newest there is", value: (*tlsVersion)(&c.TLSProtocol.MaxVersion)},
		{name: "cipher-suites", help: "cipher suites of TLS 1.2, by name; empty means Go's choice", value: (*suites)(&c.TLSProtocol.CipherSuites),
			check: check{"names of cipher suites, such as " + strings.Join(cipherSuites(), ", "), func() bool { return areSuites(c.TLSProtocol.CipherSuites) }}},
	})
}

func authSettings(c *Config) []setting {
	return inSection("Authentication", []setting{
		{name: "auth-token", help: "kind of tokens: simple, or jwt,sign-method=...,pub-key=...,priv-key=...,ttl=... (see docs/auth.md)", value: &c.AuthToken},
		{name: "auth-token-ttl", help: "seconds that a simple token is valid after its last use", value: (*seconds)(&c.AuthTokenTTL), check: check{"above 0 seconds", func() bool { return c.AuthTokenTTL > 0 }}},
		{name: "bcrypt-cost", help: "cost of hashing a password; each step doubles the time", value: (*number)(&c.BcryptCost), check: between(&c.BcryptCost, password.MinCost, password.MaxCost, "")},
		{name: "audit-log", help: "file for a JSON line about each request and its result; empty means none (see docs/auth.md)", value: (*text)(&c.AuditLog)},
		{name: "auth-token-type", help: "simple or jwt; with the three flags below an older spelling of --auth-token", value: (*text)(&c.olderToken.Type)},
		{name: "auth-jwt-sign-method", help: "sign-method of --auth-token", value: (*text)(&c.olderToken.SignMethod)},
		{name: "auth-jwt-pub-key", help: "pub-key of --auth-token", value: (*keyPath)(&c.olderToken.PublicKey)},
		{name: "auth-jwt-priv-key", help: "priv-key of --auth-token", value: (*keyPath)(&c.olderToken.PrivateKey)},
	})
}

func unsafeSettings(c *Config) []setting {
	return inSection("Unsafe", []setting{
		{name: "force-new-cluster", help: "make this member the only one and keep its data, after a majority is lost for good", value: (*boolean)(&c.ForceNewCluster)},
		{name: "unsafe-no-fsync", help: "do not wait for the disk; a power cut may lose acknowledged writes", value: (*boolean)(&c.UnsafeNoFsync)},
	})
}

func inSection(name string, rows []setting) []setting {
	for i := range rows {
		rows[i].section = name
	}
	return rows
}
