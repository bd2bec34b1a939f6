package access

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
	"etcd.alt/internal/audit"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/rpc"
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

// The deadline of a call may pass between the last check of the RPC engine and the start of the record. That
// record is never written, so the request must have no effect.
func TestAudit_RunsNoCallThatEndedBeforeItsRecordBegan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t, false)
		log, err := audit.Open(filepath.Join(t.TempDir(), "audit"), nil)
		require.NoError(t, err)
		defer log.Close()
		m.g.c.Audit = log
		ran := false
		m.handler = func(CallInfo) error { ran = true; return nil }
		checked, returned := m.g.Checked(m.method(optionalToken)), make(chan struct{})
		late := rpc.Method{Path: optionalToken, Inline: func(c *rpc.Call) {
			defer close(returned)
			time.Sleep(2 * time.Second)
			checked.Inline(c)
		}}
		server, err := rpc.NewServer(rpc.Options{Methods: []rpc.Method{late}, NewState: NewConnState, Ended: m.g.Ended})
		require.NoError(t, err)
		defer server.Close()
		listener := bufconn.Listen(64 << 10)
		go server.Serve(listener)
		conn, err := grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
		require.NoError(t, err)
		defer conn.Close()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Error(t, conn.Invoke(ctx, optionalToken, &pb.RangeRequest{}, &pb.RangeResponse{}))
		<-returned
		require.False(t, ran)
	})
}
