package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// Member is a member in the answer of /members.
type Member struct {
	ID         uint64   `json:"id"`
	PeerURLs   []string `json:"peerURLs"`
	Learner    bool     `json:"isLearner,omitempty"`
	Name       string   `json:"name,omitempty"`
	ClientURLs []string `json:"clientURLs,omitempty"`
}

// Versions is the answer of /version.
type Versions struct {
	Server  string `json:"etcdserver"`
	Cluster string `json:"etcdcluster"`
	Storage string `json:"storage"`
}

// Hash is the answer of /members/hashkv.
type Hash struct {
	Current         int64  // the member's revision
	Hash            uint32 // of the keys up to Revision
	CompactRevision int64
	Revision        int64
}

// hashed is the JSON form of Hash.
type hashed struct {
	Header struct {
		Revision int64 `json:"revision"`
	} `json:"header"`
	Hash            uint32 `json:"hash"`
	CompactRevision int64  `json:"compact_revision"`
	HashRevision    int64  `json:"hash_revision"`
}

// hashRequest is the body of a request for a Hash.
type hashRequest struct {
	Revision int64 `json:"revision"`
}

// Management serves the HTTP endpoints that members call on each other. Its functions are called
// from the goroutines of requests.
type Management struct {
	ClusterID uint64
	// Members returns the members that this member knows, sorted by ID.
	Members func() []Member
	// Promote makes a learner a voter, with the authorization that the asking member forwards, and returns the
	// members after that. The errors of promoteTexts are mapped to a fixed HTTP status and text.
	Promote func(ctx context.Context, id uint64, authorization string) ([]Member, error)
	// HashKV returns the hash of the keys up to a revision. errs.Compacted and errs.FutureRev are mapped to
	// fixed texts (hashTexts).
	HashKV func(ctx context.Context, revision int64) (Hash, error)
	// Position returns the position of this member.
	Position func() Position
	// DowngradeEnabled reports whether a downgrade is under way. It is a linearizable read.
	DowngradeEnabled func(ctx context.Context) (bool, error)
	// RenewLease renews a lease and returns its TTL in seconds. LeaseTimeToLive returns its remaining time. Both
	// need the leader. errs.LeaseNotFound and errs.TimeoutWaitAppliedIndex are mapped to a fixed HTTP status and
	// text (leaseTexts).
	RenewLease      func(ctx context.Context, id int64) (ttl int64, err error)
	LeaseTimeToLive func(ctx context.Context, id int64, keys bool) (*etcdserverpb.LeaseTimeToLiveResponse, error)
	// RenewLeases renews leases at the leader and returns a TTL for each; see Client.RenewLeases.
	RenewLeases func(ctx context.Context, ids []int64) (ttls []int64, err error)
	// State returns a copy of the state of this member for the requesting member (from), or
	// ErrNotCorrupt. The caller closes the content.
	State func(ctx context.Context, from uint64) (*raftpb.SnapshotMetadata, io.ReadCloser, error)
	// Versions returns the versions of the member and of the cluster.
	Versions func() Versions
}

// maxAsk bounds the body of a request.
const maxAsk = 64 << 10

// Handler serves /members, /leases, the paths below them, /downgrade/enabled and /version.
func (m Management) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch p := r.URL.Path; {
		case p == "/members":
			m.serveMembers(w, r)
		case strings.HasPrefix(p, "/members/promote/"):
			m.servePromote(w, r, strings.TrimPrefix(p, "/members/promote/"))
		case p == "/members/hashkv":
			m.serveHash(w, r)
		case p == pathPosition:
			m.servePosition(w, r)
		case p == pathState:
			m.serveState(w, r)
		case p == pathLeases:
			m.serveRenew(w, r)
		case p == pathLeasesBatch:
			m.serveRenewBatch(w, r)
		case p == pathLeasesInternal:
			m.serveTimeToLive(w, r)
		case p == "/downgrade/enabled":
			m.serveDowngrade(w, r)
		case p == "/version":
			m.serveVersion(w, r)
		default:
			http.NotFound(w, r)
		}
	})
}

func (m Management) name(w http.ResponseWriter) {
	w.Header().Set(headerCluster, formatID(m.ClusterID))
}

func (m Management) serveMembers(w http.ResponseWriter, r *http.Request) {
	if allow(w, r, http.MethodGet) {
		m.name(w)
		writeMembers(w, m.Members())
	}
}

func writeMembers(w http.ResponseWriter, members []Member) {
	w.Header().Set("Content-Type", "application/json")
	if members == nil {
		members = []Member{}
	}
	// An error means that the connection is lost.
	_ = json.NewEncoder(w).Encode(members)
}

// promoteTexts has the errors of a promotion with a status and a text of their own.
var promoteTexts = []struct {
	err    *errs.Error
	status int
	text   string
}{
	{errs.MemberNotFound, http.StatusNotFound, "membership: ID not found"},
	{errs.MemberNotLearner, http.StatusPreconditionFailed, "membership: can only promote a learner member"},
	{errs.LearnerNotReady, http.StatusPreconditionFailed, "etcdserver: can only promote a learner member which is in sync with leader"},
	{errs.Unhealthy, http.StatusPreconditionFailed, "etcdserver: unhealthy cluster"},
	{errs.MemberNotEnoughStarted, http.StatusPreconditionFailed, "etcdserver: re-configuration failed due to not enough started members"},
}

func (m Management) servePromote(w http.ResponseWriter, r *http.Request, which string) {
	if !allow(w, r, http.MethodPost) {
		return
	}
	m.name(w)
	id, err := strconv.ParseUint(which, 10, 64)
	if err != nil {
		refuse(w, http.StatusNotFound, fmt.Sprintf("member %s not found in cluster", which))
		return
	}
	members, err := m.Promote(r.Context(), id, r.Header.Get("Authorization"))
	if err == nil {
		writeMembers(w, members)
		return
	}
	for _, known := range promoteTexts {
		if errors.Is(err, known.err) {
			refuse(w, known.status, known.text)
			return
		}
	}
	// The response omits the reason, because any process that can reach this port could read it.
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusInternalServerError)
	_, _ = w.Write([]byte(`{"message":"Internal Server Error"}`))
}

// hashTexts has the texts of two errors in the answers of /members/hashkv.
var hashTexts = map[*errs.Error]string{
	errs.Compacted: "mvcc: required revision has been compacted",
	errs.FutureRev: "mvcc: required revision is a future revision",
}

func (m Management) serveHash(w http.ResponseWriter, r *http.Request) {
	if !allow(w, r, http.MethodGet) {
		return
	}
	m.name(w)
	if c := r.Header.Get(headerCluster); c != "" && c != formatID(m.ClusterID) {
		refuse(w, http.StatusPreconditionFailed, "cluster ID mismatch")
		return
	}
	b, err := readBody(r.Body, maxAsk)
	if err != nil {
		refuse(w, http.StatusBadRequest, "error reading body")
		return
	}
	var ask hashRequest
	if err := json.Unmarshal(b, &ask); err != nil {
		refuse(w, http.StatusBadRequest, "error unmarshalling request")
		return
	}
	hash, err := m.HashKV(r.Context(), ask.Revision)
	if err != nil {
		refuse(w, http.StatusBadRequest, hashText(err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	out := hashed{Hash: hash.Hash, CompactRevision: hash.CompactRevision, HashRevision: hash.Revision}
	out.Header.Revision = hash.Current
	b, _ = json.Marshal(out)
	_, _ = w.Write(b)
}

func hashText(err error) string {
	for known, text := range hashTexts {
		if errors.Is(err, known) {
			return text
		}
	}
	return err.Error()
}

func (m Management) serveDowngrade(w http.ResponseWriter, r *http.Request) {
	if !allow(w, r, http.MethodGet) {
		return
	}
	m.name(w)
	enabled, err := m.DowngradeEnabled(r.Context())
	if err != nil {
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	w.Header().Set("Content-Type", "text/plain")
	_, _ = w.Write([]byte(strconv.FormatBool(enabled)))
}

func (m Management) serveVersion(w http.ResponseWriter, r *http.Request) {
	if !allow(w, r, http.MethodGet) {
		return
	}
	w.Header().Set("Content-Type", "application/json")
	b, _ := json.Marshal(m.Versions())
	_, _ = w.Write(b)
}
