package access

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
	"etcd.alt/internal/audit"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
)

// An unauthenticated client chooses the size of its Authenticate request. Since only the number
// of queued records is limited, each record must be, too.
func TestAudit_RecordSizeIsLimited(t *testing.T) {
	var r audit.Record
	describeRequest(&r, &pb.AuthenticateRequest{Name: strings.Repeat("n", 1_500_000)})
	size := 0
	for _, n := range r.Names {
		size += len(n)
	}
	require.LessOrEqual(t, size, 64<<10, "8,192 of these may wait in memory")
}

// The record of a lock has its keys.
func TestAudit_RecordsKeysOfLocks(t *testing.T) {
	var r audit.Record
	describeRequest(&r, &lockpb.LockRequest{Name: []byte("mine")})
	require.NotEmpty(t, r.Keys)
}

// markedCall is a call that has only user data.
type markedCall struct {
	CallInfo
	mark any
}

func (c markedCall) UserData() any { return c.mark }

// A worker may decode and propose a request after its client has cancelled the call.
func TestAudit_RecordsARequestThatIsDecodedAfterItsCallHasEnded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	log, err := audit.Open(path, nil)
	require.NoError(t, err)
	g := &Guard{c: Config{Audit: log, View: func() *machine.View { return &machine.View{Keys: &mvcc.View{}} }}}
	call := markedCall{mark: &auditedCall{}}
	g.Ended("", call.mark, codes.Canceled)
	AuditRequest(call, &pb.PutRequest{Key: []byte("late")})
	require.NoError(t, log.Close())
	written, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Regexp(t, `"key":"late".*"verdict":"Canceled"`, string(written))
}
