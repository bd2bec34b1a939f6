package server

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// A password hash must be valid. This one has an empty salt.
func TestPasswordHash_WithoutASaltIsRefused(t *testing.T) {
	m := start(t, authConfig(t))
	anon := somebody{t, dial(t, m), ""}
	hash := base64.StdEncoding.EncodeToString([]byte("$2a$04$" + strings.Repeat("\n", 22) + strings.Repeat("a", 31)))
	_, err := ask[pb.AuthUserAddResponse](anon, "Auth/UserAdd", &pb.AuthUserAddRequest{Name: "u", HashedPassword: hash})
	require.Equal(t, codes.InvalidArgument, status.Code(err), err)
}

// With --peer-trusted-ca-file other members are verified, and --peer-auto-tls has no effect.
func TestPeerAutoTLS_WithACAStillVerifies(t *testing.T) {
	c, _, err := Parse([]string{"--peer-auto-tls", "--peer-trusted-ca-file=ca", "--peer-crl-file=crl",
		"--peer-client-cert-file=a", "--peer-client-key-file=b"}, nil, nil)
	require.NoError(t, err)
	require.NoError(t, c.Validate())
	require.False(t, c.makesPeerPair(), "a generated certificate would disable all checks of the other members")
	c.ListenPeerURLs = mustURLs("https://" + member.FreeAddress(t))
	require.ErrorContains(t, c.Validate(), "(--peer-cert-file, --peer-key-file) must be provided")
}

// The audit log has the user of calls that change the cluster, even if they were refused.
func TestAuditLog_NamesTheUsersOfClusterChanges(t *testing.T) {
	c := authConfig(t)
	c.AuditLog = filepath.Join(t.TempDir(), "audit.json")
	m := start(t, c)
	anon := somebody{t, dial(t, m), ""}
	anon.addUser("alice", "a")
	root := anon.enable()
	alice := anon.login("alice", "a")
	require.NoError(t, root.put("k", "1"))
	require.NoError(t, root.put("k", "2"))
	_, err := ask[pb.MemberRemoveResponse](alice, "Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: 1})
	require.ErrorContains(t, err, permissionDenied)
	must[pb.CompactionResponse](root, "KV/Compact", &pb.CompactionRequest{Revision: 2})
	_, err = ask[pb.MemberRemoveResponse](root, "Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: 1})
	require.ErrorContains(t, err, "member not found")
	_, err = ask[pb.MemberAddResponse](alice, "Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true})
	require.ErrorContains(t, err, permissionDenied)
	require.NoError(t, m.Close())
	written, err := os.ReadFile(c.AuditLog)
	require.NoError(t, err)
	for line := range strings.Lines(string(written)) {
		var r struct{ User, RPC, Verdict string }
		require.NoError(t, json.Unmarshal([]byte(line), &r), line)
		if strings.HasSuffix(r.RPC, "/Compact") || strings.Contains(r.RPC, "Cluster/Member") {
			assert.NotEmpty(t, r.User, line)
		}
	}
}

func TestAuditLog_NamesLeases(t *testing.T) {
	c := authConfig(t)
	c.AuditLog = filepath.Join(t.TempDir(), "audit.json")
	m := start(t, c)
	anon := somebody{t, dial(t, m), ""}
	id := must[pb.LeaseGrantResponse](anon, "Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 100}).ID
	must[pb.TxnResponse](anon, "KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{
		putOp(&pb.PutRequest{Key: []byte("a"), Lease: id}), putOp(&pb.PutRequest{Key: []byte("b")}),
	}})
	require.NoError(t, m.Close())
	written, err := os.ReadFile(c.AuditLog)
	require.NoError(t, err)
	for _, method := range []string{"LeaseGrant", "Txn"} {
		require.Regexp(t, fmt.Sprintf(`/%s".*"lease":%d,`, method, id), string(written))
	}
}

// A watch stream may be older than authentication, and may have new watchers for a long time. The
// audit log has their user.
func TestAuditLog_NamesTheUserOfAnOlderStream(t *testing.T) {
	t.Parallel()
	ca := member.NewAuthority(t, "ca")
	c := authConfig(t)
	c.AuditLog = filepath.Join(t.TempDir(), "audit.json")
	c.ClientCertFile, c.ClientKeyFile = ca.Issue("member")
	c.ClientTrustedCAFile, c.ClientCertAuth = ca.File(), true
	c.ListenClientURLs = mustURLs("https://" + member.FreeAddress(t))
	m := start(t, c)
	conn, err := grpc.NewClient("passthrough:///"+m.ClientAddresses()[0].String(), grpc.WithTransportCredentials(credentials.NewTLS(ca.Client(ca.Issue("root")))))
	require.NoError(t, err)
	defer conn.Close()
	root := somebody{t, conn, ""}
	w := root.watch()
	created := func(r *pb.WatchResponse) bool { return r.Created && !r.Canceled }
	w.create("before", "")
	w.next(created)
	root.enable()
	w.create("after", "")
	w.next(created)
	require.NoError(t, m.Close())
	written, err := os.ReadFile(c.AuditLog)
	require.NoError(t, err)
	users := map[string]string{} // by key; the stream has none
	for line := range strings.Lines(string(written)) {
		var r struct {
			User, RPC string
			Keys      []struct{ Key string }
		}
		require.NoError(t, json.Unmarshal([]byte(line), &r), line)
		if strings.HasSuffix(r.RPC, "/Watch") {
			key := ""
			if len(r.Keys) > 0 {
				key = r.Keys[0].Key
			}
			users[key] = r.User
		}
	}
	require.Equal(t, map[string]string{"before": "", "after": "root", "": "root"}, users)
}
