package lessor

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/lease"
)

// byClient is the user name in the requests of clients. Other revocations are expiries.
const byClient = "client"

// model plays member 2 of two members, so it decides when an entry is committed. It derives the leases from the log, and
// compares the answers to renewals with them. It needs a bubble of synctest.
type model struct {
	*leader
	base, baseTerm uint64                   // the entry before log[0]
	committed      int                      // the number of committed entries in log
	granted        map[int64][]*incarnation // by ID, oldest first
	mu             struct {
		sync.Mutex
		log     []logged
		answers []answered // not checked yet
	}
}

// logged is an entry of the log.
type logged struct {
	entry *raftpb.Entry
	*etcdserverpb.InternalRaftRequest
}

// incarnation is a lease from its grant to its revocation. The TTL of an answer identifies it.
type incarnation struct {
	lease.Lease
	promised         time.Duration // the latest end that a renewal has promised
	revoked, expired bool          // expired implies revoked
}

// request is a renewal that a client has sent.
type request struct {
	id    int64
	sent  time.Duration
	first int          // the number of revoked incarnations at that time
	found *incarnation // the lease at that time, or nil
}

// answered is a request with its answer.
type answered struct {
	request
	ttl int64
}

func newModel(t *testing.T) *model {
	m := &model{leader: lead(t, 2), granted: map[int64][]*incarnation{}}
	synctest.Wait()
	m.base, m.baseTerm = m.c.Replica.Status().Commit, m.c.Replica.Status().Term
	m.onAppend.Store(new(m.receive))
	// Member 2 renews nothing while it leads, so forwarded renewals return to member 1.
	m.c.RenewBatch = func(_ context.Context, _ []string, ids []int64) ([]int64, error) { return make([]int64, len(ids)), nil }
	m.c.Renew = func(context.Context, []string, int64) (int64, error) { return 0, errs.NotPrimaryLessor }
	m.submitRevoke(-1) // depose needs a committed entry with data
	m.commit(1)
	m.tick()
	m.confirm()
	return m
}

func (m *model) time() time.Duration { return time.Duration(m.now.Load()) }

// receive appends the new entries of a message to the log.
func (m *model) receive(message *raftpb.Message) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range message.Entries {
		if e.GetIndex() == m.base+uint64(len(m.mu.log))+1 {
			r := &etcdserverpb.InternalRaftRequest{}
			if err := r.UnmarshalVT(e.Data); err != nil {
				m.t.Error(err)
			}
			m.mu.log = append(m.mu.log, logged{e, r})
		}
	}
}

// pending returns the entries that are not committed.
func (m *model) pending() []logged {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.mu.log[m.committed:])
}

// deliver sends a message of member 2.
func (m *model) deliver(kind raftpb.MessageType, term uint64, message *raftpb.Message) {
	message.Type, message.From, message.To, message.Term = &kind, new(uint64(2)), new(uint64(1)), &term
	require.NoError(m.t, m.c.Replica.Deliver(message))
	synctest.Wait()
	require.Equal(m.t, m.base+uint64(m.committed), m.c.Replica.Status().Commit, "the member and the model must agree")
	m.check()
}

// commit acknowledges the next n entries.
func (m *model) commit(n int) {
	m.apply(n)
	m.deliver(raftpb.MsgAppResp, m.c.Replica.Status().Term, &raftpb.Message{Index: new(m.base + uint64(m.committed))})
}

// depose makes member 2 the leader. It commits the next n entries, and the others are lost.
func (m *model) depose(n int) {
	m.apply(n)
	term, last := m.c.Replica.Status().Term+1, m.base+uint64(m.committed)+1
	m.mu.Lock()
	m.mu.log = append(m.mu.log[:m.committed], logged{&raftpb.Entry{Index: &last, Term: &term}, &etcdserverpb.InternalRaftRequest{}})
	var entries []*raftpb.Entry // all of them, because the member compares its log with that of a new leader
	for _, e := range m.mu.log {
		entries = append(entries, e.entry)
	}
	m.mu.Unlock()
	m.apply(1)
	m.deliver(raftpb.MsgApp, term, &raftpb.Message{Index: new(m.base), LogTerm: new(m.baseTerm), Commit: &last, Entries: entries})
}

// elect makes member 1 the leader again. Its first entry is not committed yet.
func (m *model) elect() {
	m.deliver(raftpb.MsgTimeoutNow, m.c.Replica.Status().Term, &raftpb.Message{})
	require.True(m.t, m.c.Replica.Status().IsLeader)
}

// step lets one interval pass. If raftTicks is false, raft misses its tick.
func (m *model) step(raftTicks bool) {
	m.now.Add(int64(interval))
	time.Sleep(interval)
	if raftTicks {
		m.c.Replica.Tick()
	}
	synctest.Wait()
	m.tick()
	m.check()
}

// run lets time pass without a commit.
func (m *model) run(d time.Duration) {
	for range d / interval {
		m.step(true)
	}
}

// submit proposes the request of a client.
func (m *model) submit(r *etcdserverpb.InternalRaftRequest) {
	r.Header = &etcdserverpb.RequestHeader{ID: m.c.Proposer.NewID(), Username: byClient}
	require.NoError(m.t, m.c.Proposer.ProposeInTerm(m.c.Replica.Status().Term, r, dropped{}))
	m.c.Replica.Kick()
	m.check()
}

func (m *model) submitGrant(id, ttl int64) {
	m.submit(&etcdserverpb.InternalRaftRequest{LeaseGrant: &etcdserverpb.LeaseGrantRequest{ID: id, TTL: ttl}})
}

func (m *model) submitRevoke(id int64) {
	m.submit(&etcdserverpb.InternalRaftRequest{LeaseRevoke: &etcdserverpb.LeaseRevokeRequest{ID: id}})
}

// live returns the incarnation of an ID that is not revoked, or nil.
func (m *model) live(id int64) *incarnation {
	if all := m.granted[id]; len(all) > 0 && !all[len(all)-1].revoked {
		return all[len(all)-1]
	}
	return nil
}

// apply commits the next n entries in the model.
func (m *model) apply(n int) {
	for _, e := range m.pending()[:n] {
		if g := e.LeaseGrant; g != nil && m.live(g.ID) == nil {
			m.granted[g.ID] = append(m.granted[g.ID], &incarnation{ID: g.ID, TTL: g.TTL})
		}
		for id := range m.granted {
			if one := m.live(id); one != nil {
				one.apply(e)
			}
		}
	}
	m.committed += n
}

func (one *incarnation) apply(e logged) {
	if r := e.LeaseRevoke; r != nil && r.ID == one.ID {
		one.revoked, one.expired = true, e.Header.Username != byClient
	}
	for _, c := range e.GetLeaseCheckpoint().GetCheckpoints() {
		if c.ID == one.ID {
			one.Remaining = min(c.Remaining_TTL, one.TTL)
		}
	}
}

// request returns a renewal that is sent now.
func (m *model) request(id int64) request {
	r := request{id: id, sent: m.time(), found: m.live(id)}
	for _, one := range m.granted[id] {
		if one.revoked {
			r.first++
		}
	}
	return r
}

// record saves an answer for check. Any goroutine may call it.
func (m *model) record(r request, ttl int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.answers = append(m.mu.answers, answered{r, ttl})
}

// check waits until the member is idle, and then checks the new answers and all promises.
func (m *model) check() {
	synctest.Wait()
	m.mu.Lock()
	answers := m.mu.answers
	m.mu.answers = nil
	m.mu.Unlock()
	for _, a := range answers {
		m.checkAnswer(a)
	}
	pending := m.pending()
	for id := range m.granted {
		if m.live(id) == nil {
			continue
		}
		// The next leader may have any number of the pending entries.
		one := *m.live(id)
		m.checkPromise(one)
		for _, e := range pending {
			if !one.revoked {
				one.apply(e)
				m.checkPromise(one)
			}
		}
	}
}

func (m *model) checkAnswer(a answered) {
	candidates := m.granted[a.id][a.first:]
	if a.ttl == 0 {
		if a.found != nil && !a.found.revoked {
			m.t.Fatalf("at %v: lease %d exists, but its renewal from %v has a TTL of 0", m.time(), a.id, a.sent)
		}
		return
	}
	i := slices.IndexFunc(candidates, func(one *incarnation) bool { return one.TTL == a.ttl })
	if i < 0 {
		m.t.Fatalf("at %v: lease %d has not existed with a TTL of %d since its renewal from %v", m.time(), a.id, a.ttl, a.sent)
	}
	one := candidates[i]
	one.promised = max(one.promised, a.sent+time.Duration(a.ttl)*time.Second)
	m.checkPromise(*one)
}

// checkPromise fails if a leader that begins now with this state would end the lease too early. The model gives that leader
// no extension, because the extension covers only the time in which two members believe that they lead.
func (m *model) checkPromise(one incarnation) {
	end := m.time()
	switch {
	case !one.revoked:
		end += time.Duration(one.Left()) * time.Second
	case !one.expired:
		return
	}
	if end < one.promised {
		m.t.Fatalf("at %v: the log ends lease %d at %v, but a renewal has promised %v (expired: %t)", m.time(), one.ID, end, one.promised, one.expired)
	}
}
