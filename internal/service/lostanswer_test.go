package service

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/auth/token"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/lessor"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/space"
	"etcd.alt/internal/state"
	testmember "etcd.alt/test/member"
)

// forgetful is the leader, as member 2. Member 1 serves clients and follows it; member 3 is a
// learner. The leader logs each change of the membership under another request ID. So member 1
// applies the change, but not as the result of its own request. The same happens if a snapshot
// brings the change.
type forgetful struct {
	t        *testing.T
	replica  *replica.Replica
	service  *Service
	conn     *grpc.ClientConn
	promote  func() error                                // answers the promotion that member 1 forwards
	alone    atomic.Bool                                 // the leader answers no read barrier
	ignored  atomic.Int64                                // the read barriers that arrived meanwhile
	stalled  atomic.Bool                                 // the leader logs no proposal
	dropped  atomic.Int64                                // the proposals that arrived meanwhile
	proposed chan struct{}                               // holds something once a change has arrived
	replace  func(*raftpb.ConfChange) *raftpb.ConfChange // returns what is logged instead of a change, nil for nothing
	mu       struct {
		sync.Mutex
		term, last uint64 // of the log
	}
}

func newForgetful(t *testing.T) *forgetful {
	t.Helper()
	return newForgetfulWith(t, func(*Config) {})
}

// newForgetfulWith calls prepare before member 1 applies entries or serves clients.
func newForgetfulWith(t *testing.T, prepare func(*Config)) *forgetful {
	t.Helper()
	return newForgetfulOn(t, vfs.NewMem(), prepare)
}

// newForgetfulOn is like newForgetfulWith, with the data of member 1 in fs.
func newForgetfulOn(t *testing.T, fs vfs.FS, prepare func(*Config)) *forgetful {
	t.Helper()
	f := &forgetful{t: t, proposed: make(chan struct{}, 1)}
	members := []member.Member{
		{ID: 1, Name: "a", PeerURLs: []string{"http://127.0.0.1:1"}},
		{ID: 2, Name: "b", PeerURLs: []string{"http://127.0.0.1:2"}},
		{ID: 3, Name: "c", PeerURLs: []string{"http://127.0.0.1:3"}, Learner: true},
	}
	users := access.NewUsers()
	st, err := state.Open(state.Options{Machine: machine.Options{MaxLearners: 2, OnAuthChange: users.OnAuthChange}, Data: datadir.Options{FS: fs, Path: "data", Log: "data/log", Begin: datadir.NewCluster(1, members)}})
	require.NoError(t, err)
	users.Tokens, err = token.New(token.Options{})
	require.NoError(t, err)
	d := st.Data
	last := d.Recovered.Entries[len(d.Recovered.Entries)-1]
	f.mu.term, f.mu.last = last.GetTerm(), last.GetIndex()
	node, err := raft.New(raft.Config{ID: 1, ElectionTicks: 1000, HeartbeatTicks: 1, Entries: d.Recovered.Entries, HardState: d.Recovered.HardState})
	require.NoError(t, err)
	answers := NewAnswers()
	config := Config{
		Machine: st, Answers: answers, Users: users, Leases: lessor.NewClock(time.Second, func() time.Duration { return 0 }),
		Space: space.New(space.Options{FS: vfs.NewMem()}), MemberID: 1, FirstID: 1000, MaxRequestBytes: 1 << 20, MaxTxnOps: 128, RequestTimeout: time.Minute,
		Watch: WatchConfig{ElectionTimeout: 10 * time.Millisecond},
		Peers: Peers{Mixed: func() bool { return false }, Promote: func(context.Context, []string, uint64, string) error { return f.promote() }},
	}
	prepare(&config)
	f.replica = replica.New(replica.Config{
		Node: node, Log: d.Log, State: st, OnAnswered: answers.Flush, Now: func() time.Duration { return 0 }, RequestTicks: 70, RetryTicks: 5, FirstRead: 1,
		Send: f.receive,
	})
	config.Replica = f.replica
	f.service = New(config)
	server, err := rpc.NewServer(rpc.Options{Methods: f.service.Methods(), NewState: access.NewConnState, Ended: f.service.Ended, OnBurstHandled: f.service.Kick})
	require.NoError(t, err)
	l, err := net.Listen("tcp", testmember.FreeAddress(t))
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	f.conn, err = grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, f.conn.Close())
		require.NoError(t, server.Close())
		require.ErrorIs(t, <-served, rpc.ErrServerClosed)
		if err := f.replica.Close(); !errors.Is(err, replica.ErrRemoved) {
			require.NoError(t, err)
		}
		f.service.Close()
		users.Tokens.Close()
		require.NoError(t, st.Close())
	})
	f.send(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Commit: new(f.mu.last)})
	f.append(&raftpb.Entry{}) // a follower proposes no change before it has an entry of the leader's term
	require.Eventually(t, func() bool { s := f.replica.Status(); return s.Agrees && s.Applied == f.mu.last }, time.Minute, 100*time.Microsecond)
	return f
}

func (f *forgetful) send(m *raftpb.Message) {
	m.From, m.To, m.Term = proto.Uint64(2), proto.Uint64(1), proto.Uint64(2)
	if err := f.replica.Deliver(m); err != nil {
		f.t.Error(err)
	}
}

// receive handles messages of member 1.
func (f *forgetful) receive(messages []*raftpb.Message) {
	for _, m := range messages {
		switch m.GetType() {
		case raftpb.MsgReadIndex:
			if f.alone.Load() {
				f.ignored.Add(1)
				continue
			}
			f.mu.Lock()
			last := f.mu.last
			f.mu.Unlock()
			f.send(&raftpb.Message{Type: raftpb.MsgReadIndexResp.Enum(), Index: new(last), Entries: m.GetEntries()})
		case raftpb.MsgProp:
			if f.stalled.Load() {
				f.dropped.Add(int64(len(m.GetEntries())))
				continue
			}
			if m.GetEntries()[0].GetType() == raftpb.EntryNormal {
				for _, e := range m.GetEntries() {
					f.append(&raftpb.Entry{Data: e.GetData()})
				}
				continue
			}
			change := &raftpb.ConfChange{}
			if err := proto.Unmarshal(m.GetEntries()[0].GetData(), change); err != nil {
				f.t.Error(err)
			}
			if f.replace != nil {
				change = f.replace(change)
			}
			if change != nil {
				f.log(change)
			}
			if change.GetType() == raftpb.ConfChangeRemoveNode && change.GetNodeId() == 1 {
				f.replica.ReportRemoved(2) // member 2 refuses the connections of member 1, which may leave then
			}
			select {
			case f.proposed <- struct{}{}:
			default: // member 1 has sent the change again
			}
		}
	}
}

// log logs and commits a change.
func (f *forgetful) log(change *raftpb.ConfChange) {
	change.Id = proto.Uint64(1)
	data, err := proto.Marshal(change)
	if err != nil {
		f.t.Error(err)
	}
	f.append(&raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: data})
}

func (f *forgetful) append(e *raftpb.Entry) {
	f.mu.Lock()
	defer f.mu.Unlock()
	e.Term, e.Index = proto.Uint64(2), new(f.mu.last+1)
	f.send(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), Index: new(f.mu.last), LogTerm: new(f.mu.term), Commit: e.Index, Entries: []*raftpb.Entry{e},
	})
	f.mu.term, f.mu.last = 2, e.GetIndex()
}

// promotes promotes member 3, and returns when member 1 has applied that.
func (f *forgetful) promotes() {
	change, err := member.Promote(3)
	if err != nil {
		f.t.Error(err)
	}
	f.log(change)
	for began := time.Now(); f.isLearner(3); time.Sleep(100 * time.Microsecond) {
		if time.Since(began) > time.Minute {
			f.t.Error("member 1 does not apply the promotion")
			return
		}
	}
}

func (f *forgetful) isLearner(id uint64) bool {
	one, _ := f.service.c.Machine.View().Members.Get(id)
	return one.Learner
}

// The leader promotes a learner, and its answer is lost. The client asked for a voter and gets one.
func TestMemberPromote_LostAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		id      uint64
		answers func(f *forgetful, attempt int) error
		want    error
	}{
		"the connection breaks after the promotion": {3, func(f *forgetful, attempt int) error {
			if attempt == 1 {
				f.promotes()
				return io.ErrUnexpectedEOF
			}
			return errs.MemberNotLearner
		}, nil},
		"the leader gives up after the promotion": {3, func(f *forgetful, _ int) error {
			f.promotes()
			return errs.Timeout
		}, nil},
		"the next leader finds the larger cluster unhealthy": {3, func(f *forgetful, attempt int) error {
			if attempt == 1 {
				f.promotes()
				return io.ErrUnexpectedEOF
			}
			return errs.Unhealthy
		}, nil},
		"the cluster is unhealthy":      {3, func(*forgetful, int) error { return errs.Unhealthy }, errs.Unhealthy},
		"the leader gives up before it": {3, func(*forgetful, int) error { return errs.Timeout }, errs.Timeout},
		"the leader refuses":            {3, func(*forgetful, int) error { return errs.LearnerNotReady }, errs.LearnerNotReady},
		"a voter cannot be promoted": {2, func(_ *forgetful, attempt int) error {
			if attempt == 1 {
				return io.ErrUnexpectedEOF
			}
			return errs.MemberNotLearner
		}, errs.MemberNotLearner},
	} {
		t.Run(name, func(t *testing.T) {
			f := newForgetful(t)
			attempt := 0
			f.promote = func() error {
				attempt++
				return c.answers(f, attempt)
			}
			err := f.service.Promote(t.Context(), c.id, access.Credential{})
			if c.want != nil {
				require.ErrorIs(t, err, c.want)
				return
			}
			require.NoError(t, err)
			require.False(t, f.isLearner(3))
		})
	}
}

// A member applies a change of the membership without the result for its client. When the call times
// out, the membership shows that the change has succeeded.
func TestMembershipChange_LostResult(t *testing.T) {
	urls := []string{"http://127.0.0.1:4"}
	for name, c := range map[string]struct {
		method  string
		in, out any
		want    string // the error
	}{
		"add":             {"MemberAdd", &pb.MemberAddRequest{PeerURLs: urls}, &pb.MemberAddResponse{}, ""},
		"add a learner":   {"MemberAdd", &pb.MemberAddRequest{PeerURLs: urls, IsLearner: true}, &pb.MemberAddResponse{}, ""},
		"update":          {"MemberUpdate", &pb.MemberUpdateRequest{ID: 3, PeerURLs: urls}, &pb.MemberUpdateResponse{}, ""},
		"remove":          {"MemberRemove", &pb.MemberRemoveRequest{ID: 3}, &pb.MemberRemoveResponse{}, ""},
		"remove unknown":  {"MemberRemove", &pb.MemberRemoveRequest{ID: 9}, &pb.MemberRemoveResponse{}, "etcdserver: request timed out"},
		"remove this one": {"MemberRemove", &pb.MemberRemoveRequest{ID: 1}, &pb.MemberRemoveResponse{}, "etcdserver: server stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			err := newForgetful(t).changes(c.method, c.in, c.out)
			if c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
			}
		})
	}
}

// The change of member 1 is lost, and the membership looks similar to what its client has asked for.
// That must not count as a success.
func TestMembershipChange_OfAnother(t *testing.T) {
	for name, c := range map[string]struct {
		method  string
		in, out any
		replace func(*raftpb.ConfChange) *raftpb.ConfChange
	}{
		"another client adds a learner in the same second": {"MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:4"}}, &pb.MemberAddResponse{},
			func(c *raftpb.ConfChange) *raftpb.ConfChange {
				c.Type = raftpb.ConfChangeAddLearnerNode.Enum()
				return c
			}},
		// An earlier update, which has timed out, may still replace these URLs.
		"the member has the URLs already": {"MemberUpdate", &pb.MemberUpdateRequest{ID: 3, PeerURLs: []string{"http://127.0.0.1:3"}}, &pb.MemberUpdateResponse{},
			func(*raftpb.ConfChange) *raftpb.ConfChange { return nil }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newForgetful(t)
			f.replace = c.replace
			require.ErrorContains(t, f.changes(c.method, c.in, c.out), "etcdserver: request timed out")
		})
	}
}

// changes calls a method of member 1 that changes the membership, and lets time pass until the answer.
func (f *forgetful) changes(method string, in, out any) error {
	answer := make(chan error, 1)
	go func() { answer <- f.conn.Invoke(f.t.Context(), "/etcdserverpb.Cluster/"+method, in, out) }()
	<-f.proposed
	return f.tickUntil(answer)
}

// tickUntil lets time pass until an answer comes.
func (f *forgetful) tickUntil(answer chan error) error {
	for {
		f.replica.Tick()
		select {
		case err := <-answer:
			return err
		case <-time.After(50 * time.Microsecond): // ticks that pile up count as one
		}
	}
}
