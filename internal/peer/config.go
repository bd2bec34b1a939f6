package peer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/api/version"
)

// Config has the settings of a Transport. Its functions are called concurrently, including from within Send.
// Except where noted, they must not block or call the Transport. After Close has returned, only a late Send
// still calls them.
type Config struct {
	ID        uint64   // this member
	ClusterID uint64   // its cluster
	PeerURLs  []string // where others reach this member

	Version string // the release in the headers; version.Server when empty
	// TLS returns the settings for the next dial of an https URL; the dialer may modify them. If it is nil,
	// the system's certificate authorities are trusted. If the settings have a ServerName, it is used for all
	// members.
	TLS         func() *tls.Config
	DialTimeout time.Duration // timeout for connecting; 2 s when 0
	// LocalAddr is the address from which members are dialed. The zero value leaves the
	// choice to the system.
	LocalAddr netip.Addr
	// MaxMessage bounds a message over the pipeline, in bytes; over a stream, 512 MiB is the
	// limit. MaxMessage must be no less than the largest message that a member's raft sends.
	MaxMessage int64
	Logger     *zap.Logger // nil for none

	// CheckProposal, if set, is called with the data of each normal entry that another member proposes. If it returns an
	// error, the message is refused. It must not keep the data.
	CheckProposal func(data []byte) error
	// Deliver is called with each incoming message and takes ownership of it. If it returns an error, the
	// message is dropped. Deliver runs on the goroutine that read the message. It may call Send, and may
	// block for a write to the log.
	Deliver func(m *raftpb.Message) error
	// Unreachable is called when messages for a member were dropped.
	Unreachable func(id uint64)
	// SnapshotSent is called once for each MsgSnap. ok reports whether the receiver has the
	// snapshot.
	SnapshotSent func(id uint64, ok bool)
	// Removed reports whether id belongs to a removed member.
	Removed func(id uint64) bool
	// Gone is called when another member answers that this one was removed. The argument is the ID of the
	// member that answered. Gone may be called many times.
	Gone func(by uint64)

	// OpenSnapshot opens the state that goes with a MsgSnap, in the format that the receiver
	// reads. members is sent as the data of the message; only members of upstream's etcd need it.
	// OpenSnapshot is called on a goroutine of its own, and may take long. The reader is closed
	// once, and not during a Read. Transport.Close waits for a running Read, so every Read must
	// end.
	OpenSnapshot func(m *raftpb.Message, format SnapshotFormat) (members []byte, state io.ReadCloser, err error)
	// ReceiveSnapshot reads all of body, which came with the MsgSnap m, and makes it durable. Then
	// m is delivered. upstream is true if the sender runs upstream's etcd. An error from reading body means
	// that the sender did not finish. ReceiveSnapshot may take long.
	ReceiveSnapshot func(m *raftpb.Message, body io.Reader, upstream bool) error
	// DropSnapshot, if set, deletes the state that ReceiveSnapshot has stored. It is called if m is not delivered
	// after all, or if Deliver fails.
	DropSnapshot func(m *raftpb.Message)
}

// withDefaults sets the fields that have defaults.
func (c Config) withDefaults() Config {
	if c.Version == "" {
		c.Version = version.Server
	}
	if c.DialTimeout == 0 {
		c.DialTimeout = 2 * time.Second
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return c
}

func (c *Config) validate() error {
	switch {
	case c.ID == 0:
		return errors.New("peer: the member's own ID is 0")
	case c.ClusterID == 0:
		return errors.New("peer: the cluster's ID is 0")
	case c.MaxMessage <= 0:
		return fmt.Errorf("peer: MaxMessage must be positive, got %d", c.MaxMessage)
	case c.Deliver == nil || c.Unreachable == nil || c.SnapshotSent == nil || c.Removed == nil || c.Gone == nil || c.OpenSnapshot == nil || c.ReceiveSnapshot == nil:
		return errors.New("peer: a function of Config is missing")
	}
	if len(c.PeerURLs) == 1 && strings.HasPrefix(c.PeerURLs[0], "unix") {
		return nil // a sole member may have a socket, because it is never dialed
	}
	return CheckURLs(c.PeerURLs)
}

// maxURLs bounds the URLs of one member.
const maxURLs = 32

// CheckURLs returns an error for URLs that cannot be dialed.
func CheckURLs(urls []string) error {
	if len(urls) == 0 || len(urls) > maxURLs {
		return fmt.Errorf("peer: a member must have 1 to %d peer URLs, not %d", maxURLs, len(urls))
	}
	for _, s := range urls {
		u, err := url.Parse(s)
		switch {
		case err != nil:
			return fmt.Errorf("peer: peer URL: %w", err)
		case u.Scheme != "http" && u.Scheme != "https":
			return fmt.Errorf("peer: peer URL %q: the scheme must be http or https", s)
		case u.Host == "":
			return fmt.Errorf("peer: peer URL %q has no host", s)
		}
	}
	return nil
}

// timing has all durations of a Transport. Tests use shorter ones.
type timing struct {
	heartbeat  time.Duration // between two link heartbeats of a stream
	idle       time.Duration // bounds each read and each write of a stream, and a read of a snapshot that its leader sends again
	redial     time.Duration // the first pause after a failure to connect
	redialMax  time.Duration // bounds the pause while no connection to the member can be made
	refusedMax time.Duration // bounds the pause after any other failure, such as a refusal by the member
	probe      time.Duration // between two probes
	post       time.Duration // bounds a message over the pipeline, and a probe
	bulk       time.Duration // bounds each read and each write of a snapshot, and the silence of its receiver
	stored     time.Duration // bounds the wait for the answer to a snapshot, from its last byte
	farewell   time.Duration // time allowed for the last messages to a removed member
}

var usual = timing{
	heartbeat:  5 * time.Second / 3,
	idle:       5 * time.Second,
	redial:     100 * time.Millisecond,
	redialMax:  time.Second,
	refusedMax: 3 * time.Second,
	probe:      4 * time.Second,
	post:       10 * time.Second,
	bulk:       30 * time.Second,
	stored:     10 * time.Minute,
	farewell:   time.Second, // about an election
}
