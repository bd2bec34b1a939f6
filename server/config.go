package server

import (
	"crypto/tls"
	"math"
	"net"
	"net/url"
	"path/filepath"
	"time"

	"etcd.alt/internal/auth/password"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/cert"
	"etcd.alt/internal/compactor"
	"etcd.alt/internal/machine"
)

// Config has the settings of a member. Default returns the defaults, and Parse reads flags,
// environment and file. A zero Config is not valid.
type Config struct {
	Name                     string
	DataDir                  string // "" means <name>.etcd
	WALDir                   string // "" means inside DataDir
	ArchiveDir               string // "" means no archive
	ArchiveRetention         time.Duration
	ListenClientURLs         []url.URL
	AdvertiseClientURLs      []url.URL
	ListenPeerURLs           []url.URL
	InitialAdvertisePeerURLs []url.URL
	ListenMetricsURLs        []url.URL
	InitialCluster           string // "" means <name>=<InitialAdvertisePeerURLs>
	InitialClusterState      string
	InitialClusterToken      string
	Discovery                Discovery // finds the members in place of InitialCluster
	StrictReconfigCheck      bool      // refuse changes that endanger the quorum
	PreVote                  bool      // run a pre-vote before an election
	MaxLearners              uint

	HeartbeatInterval time.Duration // one tick
	ElectionTimeout   time.Duration

	MaxTxnOps            uint
	MaxRequestBytes      uint
	MaxConcurrentStreams uint32
	KeepAliveMinTime     time.Duration
	KeepAliveInterval    time.Duration
	KeepAliveTimeout     time.Duration
	CacheBytes           int64 // memory for values, or AutomaticCache
	QuotaBytes           int64 // 0 means 2 GiB, a negative value no limit

	MemoryLock bool // lock the memory of the process

	AutoCompactionMode      string
	AutoCompactionRetention string

	LogLevel   string
	LogFormat  string
	LogOutputs []string

	LogRotation     bool   // rotate the only file of LogOutputs
	LogRotationJSON string // limits of the rotation

	SnapDBPlaceholder bool // write a file in the place of upstream's database, for scripts that look for it
	UnsafeNoFsync     bool
	ForceNewCluster   bool // continue as the only member, with the existing data

	ClientCertFile      string // the certificate and key of the listeners
	ClientKeyFile       string
	ClientTrustedCAFile string // the CA of client certificates
	ClientCRLFile       string // revoked certificates
	ClientCertAuth      bool
	ClientAllow         cert.Names // names that client certificates must have
	ClientAutoTLS       bool       // generate a certificate if there is none
	DialCertFile        string     // for dialing client ports, which this program does not do
	DialKeyFile         string
	TLSProtocol         cert.Protocol
	SelfSignedYears     uint // validity of generated certificates

	PeerCertFile       string // the certificate and key for other members
	PeerKeyFile        string
	PeerClientCertFile string // the certificate for dialing; "" means PeerCertFile
	PeerClientKeyFile  string
	PeerTrustedCAFile  string // the CA of the certificates of other members
	PeerCRLFile        string // revoked certificates
	PeerClientCertAuth bool
	PeerAllow          cert.Names // names that peer certificates must have
	PeerAutoTLS        bool       // generate a certificate if there is none, and trust every member
	PeerSkipOrigin     bool       // accept a member's certificate from any address

	CORS          []string // origins allowed to send cross-origin requests, or "*"
	HostWhitelist []string // host names that are valid without TLS, or "*"

	AuthToken    token.Config  // kind of tokens
	AuthTokenTTL time.Duration // life of a simple token after its last use
	BcryptCost   uint
	AuditLog     string      // file of the audit log; "" disables it
	olderToken   token.Older // AuthToken from flags of earlier releases

	Metrics string // "basic", or "extensive": with the durations of calls

	WarningApplyDuration time.Duration // entries that take longer to be applied are logged
	WarningUnaryDuration time.Duration // requests that take longer to be answered are logged; 0: none
	EnablePprof          bool          // profiles of this process are served on client ports

	DistributedTracing  bool   // send spans of unary calls to a collector
	TracingAddress      string // of the collector, host:port
	TracingServiceName  string
	TracingInstanceID   string
	TracingSamplingRate uint // sampled traces per million that begin at this member

	EnableGRPCGateway bool // the RPCs as JSON under /v3/

	EnableConsole     bool      // the page under /console/, if EnableGRPCGateway is set
	ListenConsoleURLs []url.URL // if set, the console is served here instead of on the client URLs

	ListenClientHTTPURLs []url.URL // if set, HTTP/1.1 and JSON are served here instead of on ListenClientURLs
	SocketReusePort      bool      // SO_REUSEPORT on every listener
	SocketReuseAddress   bool      // SO_REUSEADDR on every listener, which Go sets anyway

	InitialCorruptCheck  bool          // compare hashes with the other members before clients are served
	CorruptCheckTime     time.Duration // how often the leader compares the hashes of all members; 0: never
	CompactHashCheck     bool          // compare the hashes of compactions, and of all keys after a day without one
	CompactHashCheckTime time.Duration // how often the leader runs the CompactHashCheck
	RepairCorruption     bool          // replace the state at the start if the alarm CORRUPT is raised for this member
	SetMemberLocalAddr   bool          // dial other members from the address of InitialAdvertisePeerURLs

	// Listen opens the listener of a URL. If it is nil or returns nil, the member listens by
	// itself. The member closes the listener, and adds TLS if the URL has it.
	Listen func(u url.URL) (net.Listener, error)

	WatchProgressInterval time.Duration // 0 means ten minutes

	gates gates             // from --feature-gates
	given map[string]origin // the settings that were given, by id
}

// streams returns the limit of open streams for each connection. Upstream's default is no
// limit. It becomes 0 here, which means the default of the RPC engine: the engine announces no
// limit, and refuses streams above rpc.mostStreams.
func (c *Config) streams() uint32 {
	if c.MaxConcurrentStreams == math.MaxUint32 {
		return 0
	}
	return c.MaxConcurrentStreams
}

// Default returns the configuration that applies if no setting is given. Fields that it does not set default to
// their zero values. Upstream's flags without effect have their defaults in foreign.go.
func Default() *Config {
	return &Config{
		ArchiveRetention:         7 * 24 * time.Hour,
		Name:                     "default",
		ListenClientURLs:         mustURLs("http://localhost:2379"),
		AdvertiseClientURLs:      mustURLs("http://localhost:2379"),
		ListenPeerURLs:           mustURLs("http://localhost:2380"),
		InitialAdvertisePeerURLs: mustURLs("http://localhost:2380"),
		InitialClusterState:      "new",
		InitialClusterToken:      "etcd-cluster",
		Discovery:                defaultDiscovery(),
		StrictReconfigCheck:      true,
		PreVote:                  true,
		MaxLearners:              1,
		HeartbeatInterval:        100 * time.Millisecond,
		ElectionTimeout:          time.Second,
		MaxTxnOps:                128,
		MaxRequestBytes:          1536 << 10,
		MaxConcurrentStreams:     1<<32 - 1,
		KeepAliveMinTime:         5 * time.Second,
		KeepAliveInterval:        2 * time.Hour,
		KeepAliveTimeout:         20 * time.Second,
		CacheBytes:               AutomaticCache,
		AutoCompactionMode:       compactor.ModePeriodic,
		AutoCompactionRetention:  "0",
		LogLevel:                 "info",
		LogFormat:                "json",
		LogOutputs:               []string{"default"},
		LogRotationJSON:          defaultRotation,
		TracingAddress:           "localhost:4317",
		TracingServiceName:       "etcd",
		EnableGRPCGateway:        true,
		EnableConsole:            true,
		AuthTokenTTL:             300 * time.Second,
		BcryptCost:               password.DefaultCost,
		Metrics:                  "basic",
		WarningApplyDuration:     100 * time.Millisecond,
		WarningUnaryDuration:     300 * time.Millisecond,
		TLSProtocol:              cert.Protocol{MinVersion: tls.VersionTLS12},
		SelfSignedYears:          1,
		CompactHashCheck:         true,
		CompactHashCheckTime:     time.Minute,
		CORS:                     []string{"*"},
		HostWhitelist:            []string{"*"},
		given:                    map[string]origin{},
	}
}

// The values of --initial-cluster-state.
const (
	stateNew      = "new"
	stateExisting = "existing"
)

// minTTL returns the shortest TTL of a lease in seconds: 1.5 election timeouts in whole ticks,
// so that a lease survives the loss of a leader. It must be equal to upstream's, because it
// influences the replicated state.
func (c *Config) minTTL() int64 {
	ticks := c.ElectionTimeout / c.HeartbeatInterval
	return int64(math.Ceil((3 * ticks / 2 * c.HeartbeatInterval).Seconds()))
}

// quota returns the limit for the bytes of live history. 0 means no limit.
func (c *Config) quota() machine.Quota {
	switch {
	case c.QuotaBytes == 0:
		return defaultQuota
	case c.QuotaBytes < 0:
		return 0
	}
	return machine.Quota(c.QuotaBytes)
}

const (
	defaultQuota = 2 << 30
	// A quota above largeQuota causes a warning at startup.
	largeQuota = 8 << 30
)

// directory returns the data directory.
func (c *Config) directory() string {
	if c.DataDir != "" {
		return c.DataDir
	}
	return c.Name + ".etcd"
}

func (c *Config) walDirectory() string {
	if c.WALDir != "" {
		return c.WALDir
	}
	return filepath.Join(c.directory(), "member", "wal")
}

// servesProfiles reports whether the client ports serve /debug/pprof/.
func (c *Config) servesProfiles() bool { return c.EnablePprof || c.LogLevel == "debug" }

// peerDialTimeout limits the connection for a request to another member. Clusters with long links have a longer election timeout.
func (c *Config) peerDialTimeout() time.Duration { return max(time.Second, c.ElectionTimeout) }
