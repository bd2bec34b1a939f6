package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/authpb"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/member"
)

func TestCheckTail_RefusesChangesThatWouldGetAnotherResult(t *testing.T) {
	peer := func(id uint64, url string) member.Member { return member.Member{ID: id, PeerURLs: []string{url}} }
	entry := func(c *raftpb.ConfChange, err error) *raftpb.Entry {
		require.NoError(t, err)
		data, err := proto.Marshal(c)
		require.NoError(t, err)
		return &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: data}
	}
	add := func(id uint64, url string) *raftpb.Entry { return entry(member.Add(peer(id, url))) }
	move := func(id uint64, url string) *raftpb.Entry { return entry(member.Update(id, []string{url})) }
	remove := func(id uint64) *raftpb.Entry { return entry(member.Remove(id), nil) }
	// Member 2 was at b and has moved to d. Member 3 was at c and is removed.
	stored := &member.View{Members: []member.Member{peer(1, "a"), peer(2, "d")}, Removed: []uint64{3}}
	for name, c := range map[string]struct {
		tail    []*raftpb.Entry
		refused bool
	}{
		"changes that the database has":      {[]*raftpb.Entry{add(2, "b"), remove(3), move(2, "d")}, false},
		"changes that the database lacks":    {[]*raftpb.Entry{remove(3), add(4, "c"), remove(2)}, false},
		"two moves of one member":            {[]*raftpb.Entry{move(2, "x"), move(2, "d")}, false},
		"a refused addition, and a removal":  {[]*raftpb.Entry{add(4, "c"), remove(3)}, true},
		"a refused addition, and a move":     {[]*raftpb.Entry{add(4, "b"), move(2, "d")}, true},
		"a refused learner, and a promotion": {[]*raftpb.Entry{entry(member.Add(member.Member{ID: 4, PeerURLs: []string{"e"}, Learner: true})), entry(member.Promote(2))}, true},
		"a refused move, and a removal":      {[]*raftpb.Entry{move(1, "c"), remove(3)}, true},
	} {
		err := checkTail(stored, false, c.tail)
		require.Equal(t, c.refused, err != nil, "%s: %v", name, err)
	}
	inDatabaseOrder := &member.View{Members: []member.Member{peer(0x30, "a"), peer(0x80, "c"), peer(0xf, "d")}}
	require.Error(t, checkTail(inDatabaseOrder, false, []*raftpb.Entry{add(4, "b"), move(0xf, "d")}))
}

func TestCheckTail_RefusesRequestsThatWouldGetAnotherResult(t *testing.T) {
	put := func(user string, lease int64) *pb.InternalRaftRequest {
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k"), Lease: lease}}}
		return &pb.InternalRaftRequest{Header: &pb.RequestHeader{Username: user}, Txn: &pb.TxnRequest{Failure: []*pb.RequestOp{op}}}
	}
	grant := func(key, end string) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Perm: &authpb.Permission{Key: []byte(key), RangeEnd: []byte(end)}}}
	}
	for name, c := range map[string]struct {
		request *pb.InternalRaftRequest
		version string
		enabled bool
		refused bool
	}{
		"a lease in a transaction": {put("u", 7), "3.4.0", true, true},
		"without a lease":          {put("u", 0), "3.4.0", true, false},
		"of root":                  {put("root", 7), "3.4.0", true, false},
		"without authentication":   {put("u", 7), "3.4.0", false, false},
		"of version 3.6":           {put("u", 7), "3.6.0", true, false},
		"a permission":             {grant("a", "z"), "3.4.0", true, false},
		"an empty permission":      {grant("z", "a"), "3.4.0", false, true},
		"a plain password":         {&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "u", Password: "p"}}, "3.4.0", false, true},
		"a hashed password":        {&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "u", HashedPassword: "aA=="}}, "3.5.0", true, false},
	} {
		data, err := c.request.MarshalVT()
		require.NoError(t, err)
		err = checkTail(&member.View{Version: c.version}, c.enabled, []*raftpb.Entry{{Data: data}})
		require.Equal(t, c.refused, err != nil, "%s: %v", name, err)
	}
}
