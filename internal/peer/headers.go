package peer

import (
	"net/http"
	"strconv"
	"strings"
)

// Headers of upstream's protocol, in net/http's canonical form.
const (
	headerFrom       = "X-Server-From"
	headerVersion    = "X-Server-Version"
	headerMinVersion = "X-Min-Cluster-Version"
	headerCluster    = "X-Etcd-Cluster-Id"
	headerURLs       = "X-Peerurls"
	headerTo         = "X-Raft-To"
)

// HeaderArchive is the header by which members of this program recognize each other. Its
// value is the version of the format in which they exchange snapshots.
const (
	HeaderArchive = "X-Etcd-Alt-Snapshot"
	archiveFormat = "1"
)

// StoreFormat is the header with the newest format of a store that a member of this program
// reads. The first released version reads format 2 and does not send the header.
const (
	StoreFormat    = "X-Etcd-Alt-Store"
	newStoreFormat = "3"
)

// SnapshotFormat is the format in which a member reads the state that follows a MsgSnap.
type SnapshotFormat int32

// The formats of snapshots. The zero value means that the program of the member is unknown.
const (
	SnapshotStore    SnapshotFormat = iota + 1 // a copy of the store
	SnapshotFormat2                            // a copy of the store in format 2, for the first released version
	SnapshotUpstream                           // a database of upstream's etcd
)

// formatOf returns the format of snapshots that the sender of headers reads.
func formatOf(h http.Header) SnapshotFormat {
	switch {
	case h.Get(HeaderArchive) != archiveFormat:
		return SnapshotUpstream
	case h.Get(StoreFormat) == "":
		return SnapshotFormat2
	}
	return SnapshotStore
}

// minVersion is the oldest compatible release.
const minVersion = "3.0.0"

// kind is a kind of stream.
type kind int

const (
	streamMessage kind = iota
	streamMsgApp
	kindsOfStreams
)

var streamPaths = [kindsOfStreams]string{"/raft/stream/message", "/raft/stream/msgapp"}

func (k kind) String() string { return streamPaths[k][len("/raft/stream/"):] }

func formatID(id uint64) string { return strconv.FormatUint(id, 16) }

func parseID(s string) (uint64, error) { return strconv.ParseUint(s, 16, 64) }

// release is the major and minor part of a version.
type release struct{ major, minor uint64 }

func (r release) before(o release) bool {
	return r.major < o.major || r.major == o.major && r.minor < o.minor
}

// parseRelease parses a version such as "3.7.1". A missing header stands for 2.0.0.
func parseRelease(s string) (release, bool) {
	if s == "" {
		return release{major: 2}, true
	}
	major, rest, _ := strings.Cut(s, ".")
	minor, _, ok := strings.Cut(rest, ".")
	a, err1 := strconv.ParseUint(major, 10, 32)
	b, err2 := strconv.ParseUint(minor, 10, 32)
	return release{a, b}, ok && err1 == nil && err2 == nil
}

// compatible reports whether the sender of these headers and this release can work together.
func compatible(h http.Header, own string) bool {
	theirs, ok1 := parseRelease(h.Get(headerVersion))
	theirMin, ok2 := parseRelease(h.Get(headerMinVersion))
	ours, ok3 := parseRelease(own)
	ourMin, _ := parseRelease(minVersion)
	return ok1 && ok2 && ok3 && !theirs.before(ourMin) && !ours.before(theirMin)
}

// stamp sets the headers of every raft request.
func (t *Transport) stamp(h http.Header) {
	h.Set(headerFrom, formatID(t.cfg.ID))
	h.Set(headerVersion, t.cfg.Version)
	h.Set(headerMinVersion, minVersion)
	h.Set(headerCluster, t.cluster)
	h.Set(headerURLs, *t.urls.Load())
	h.Set(HeaderArchive, archiveFormat)
	h.Set(StoreFormat, newStoreFormat)
}
