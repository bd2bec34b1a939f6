package member

import (
	"crypto/tls"
	"os/exec"
	"strings"
)

// Kind describes the program of a member and its command line.
type Kind struct {
	Name   string
	Binary string
	args   func(m *Member) []string
	// dial has the TLS settings for clients of the member; nil without TLS.
	dial *tls.Config
	// through is the proxy between clients and the member; "" for none.
	through string
}

// OverTLS returns a copy of k that serves clients over TLS. flags are the member's TLS flags. dial is
// the TLS configuration with which this package connects to the member.
func (k Kind) OverTLS(dial *tls.Config, flags ...string) Kind {
	plain := k.args
	k.dial = dial
	if k.through == GRPCProxy {
		k.through = "" // the gRPC proxy would need certificates of its own
	}
	k.args = func(m *Member) []string { return append(plain(m), flags...) }
	return k
}

// Ours returns the kind for a binary of this program, with additional flags. Clients use the proxy that Through names.
func Ours(binary string, flags ...string) Kind {
	return Kind{Name: "ours", Binary: binary, through: Through(), args: func(m *Member) []string { return append(m.placed(), flags...) }}
}

// Script returns the kind for a member that a shell script starts. lines must end in `exec etcd … "$@"`;
// $@ has the flags for the data directory and the ports. No other flags are added.
func Script(lines string) Kind {
	return Kind{Name: "script", Binary: "/bin/sh", args: func(m *Member) []string {
		return append([]string{"-ec", lines, "sh"}, m.placed()...)
	}}
}

// placed returns the flags for the directory and the ports of a member.
func (m *Member) placed() []string {
	return []string{
		"--data-dir", m.dataDir(),
		"--listen-client-urls", m.ownURL(),
		"--advertise-client-urls", m.URL(),
		"--listen-peer-urls", "http://" + m.peerAddress,
	}
}

// inCluster returns the kind for a member of a cluster. peers has the peer addresses by name.
func (k Kind) inCluster(name string, peers map[string]string) Kind {
	alone := k.args
	var initial []string
	for n, address := range peers {
		initial = append(initial, n+"=http://"+address)
	}
	k.Name += "-" + name
	k.args = func(m *Member) []string {
		peer := "http://" + peers[name]
		return append(alone(m), "--name", name, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(initial, ","))
	}
	return k
}

// Peer returns the kind for the etcd 3.4 in PATH, with additional flags. That etcd has no flag
// to disable syncs; a temporary directory in memory makes it fast.
func Peer(flags ...string) (Kind, error) {
	binary, err := exec.LookPath("etcd")
	if err != nil {
		return Kind{}, err
	}
	return Upstream("3.4", binary, flags...), nil
}

// Upstream returns the kind for a binary of upstream's etcd, with additional flags.
func Upstream(name, binary string, flags ...string) Kind {
	return Kind{Name: name, Binary: binary, args: func(m *Member) []string {
		peer := "http://" + m.peerAddress
		return append([]string{
			"--name", "peer",
			"--data-dir", m.dataDir(),
			"--listen-client-urls", m.URL(),
			"--advertise-client-urls", m.URL(),
			"--listen-peer-urls", peer,
			"--initial-advertise-peer-urls", peer,
			"--initial-cluster", "peer=" + peer,
			"--logger", "zap",
			"--log-outputs", "stderr",
			"--log-level", "error",
		}, flags...)
	}}
}
