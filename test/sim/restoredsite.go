package sim

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/raft"
	"etcd.alt/internal/replica"
	"etcd.alt/test/sim/disk"
)

// spot is a machine in a run with old copies. Its disk may be replaced while no member runs on
// it.
type spot struct {
	r      *restoredRun
	id     uint64
	disk   *disk.FS
	copies []*disk.FS
	begin  func() (datadir.Beginning, error)

	life   uint64 // incremented at each start and each end
	up     bool
	away   bool            // it is not started until its disk was replaced
	cut    int             // number of faults that disconnect it
	why    error           // why the member stopped by itself; nil after a start
	had    map[string]bool // the member's keys when it stopped by itself
	served bool
	woken  bool
	tables tables
	*rooms
	core *replica.Core

	// committed has the keys that the member has applied since the restore, each with an index at
	// which its state had the key. The member must stop rather than give one of them up.
	committed map[string]uint64
}

// after calls do after d, if the member's life has not ended by then.
func (s *spot) after(d time.Duration, do func()) {
	life := s.life
	s.r.clock.after(d, func() {
		if s.up && s.life == life {
			do()
		}
	})
}

func (s *spot) start() {
	if s.up || s.away {
		return
	}
	rooms, err := opening{fs: s.disk, begin: s.begin, sizes: smallSizes(s.r.segment), kept: keptEntries, fatal: func(err error) { s.r.fail(fmt.Errorf("site %d: %w", s.id, err)) }}.open()
	if err != nil {
		s.r.fail(fmt.Errorf("site %d: %w", s.id, err))
		return
	}
	s.life++
	s.rooms, s.up, s.served, s.woken, s.why = rooms, true, false, false, nil
	// A member may be killed before it writes its commit index. It may then replace entries above the
	// recovered index, so their keys no longer count as committed.
	known := max(s.data.Applied.Index, s.data.Recovered.HardState.GetCommit())
	maps.DeleteFunc(s.committed, func(_ string, index uint64) bool { return index > known })
	s.r.say("site %d starts: the store has %d, the log %d to %d, term %d", s.id, s.data.Applied.Index, s.data.Recovered.Prev.Index+1, s.last(), s.data.Recovered.HardState.GetTerm())
	s.core = replica.NewCore(replica.Config{
		Node: s.node, Log: s.data.Log, State: (*spotState)(s),
		OnAnswered: func() {}, Now: func() time.Duration { return s.r.clock.now }, Send: s.send,
		FirstRead: s.id<<48 | s.life<<32, RequestTicks: requestTicks, RetryTicks: 5,
	}, (*spotStages)(s))
	s.after(s.r.between(0, 100*time.Millisecond), s.tick)
	s.after(s.r.between(time.Second, 10*time.Second), s.flush)
	s.wake()
}

// end ends the member at once.
func (s *spot) end(how disk.Crash) {
	if !s.up {
		return
	}
	image := s.disk.CrashImage(how)
	s.up, s.served = false, false
	s.life++
	_ = s.core.Finish(true) // its disk is not used any more
	_ = s.data.Store().Retire()
	_ = s.close()
	s.disk = image
}

func (s *spot) tick() {
	s.core.Tick()
	s.wake()
	s.after(100*time.Millisecond, s.tick)
}

func (s *spot) flush() {
	if err := (*spotState)(s).Flush(); err != nil {
		s.r.fail(fmt.Errorf("site %d: flush: %w", s.id, err))
	}
	s.after(s.r.between(time.Second, 10*time.Second), s.flush)
}

func (s *spot) wake() {
	if !s.woken {
		s.woken = true
		s.after(20*time.Microsecond, s.turn)
	}
}

func (s *spot) turn() {
	s.woken = false
	if err := s.core.Turn(); err != nil {
		s.stopped(err)
		return
	}
	select {
	case <-s.core.Serving():
		s.served = true
	default:
	}
}

// stopped handles a member that has stopped by itself. Only a contradiction between the logs
// may cause that. The member is started again, as init systems do, until the end of the faults.
func (s *spot) stopped(err error) {
	s.r.say("site %d has stopped: %v", s.id, err)
	if !s.r.restored || !strings.Contains(err.Error(), "restored from an old copy") && !errors.Is(err, raft.ErrLogLost) {
		s.r.fail(fmt.Errorf("site %d has stopped: %w", s.id, err))
		return
	}
	s.had = s.keys()
	s.end(disk.KeepAll{})
	s.why = err
	s.r.out.Stopped++
	if !s.r.calm {
		s.r.clock.after(s.r.between(500*time.Millisecond, 3*time.Second), s.start)
	}
}

func (s *spot) send(messages []*raftpb.Message) {
	for _, m := range messages {
		data, err := proto.Marshal(m)
		if err != nil {
			s.r.fail(err)
			return
		}
		to, snap := s.r.sites[m.GetTo()-1], m.GetType() == raftpb.MsgSnap
		copies := 1
		if m.GetType() == raftpb.MsgHeartbeatResp && !s.core.Status().Agrees {
			copies += s.r.rng.IntN(8) // as under many reads: each barrier causes such a response
		}
		s.r.clock.after(s.r.between(100*time.Microsecond, time.Millisecond), func() {
			ok := s.cut == 0 && to.cut == 0 && to.up
			if ok && snap {
				ok = s.up && s.carry(to, m.GetSnapshot().GetMetadata())
			}
			if ok {
				for range copies {
					to.receive(data)
				}
			}
			s.after(0, func() {
				if snap {
					s.core.ReportSnapshot(to.id, ok)
				} else if !ok {
					s.core.ReportUnreachable(to.id)
				}
				s.wake()
			})
		})
	}
}

// carry copies the state of a snapshot to another machine.
func (s *spot) carry(to *spot, m *raftpb.SnapshotMetadata) bool {
	archive, err := s.state.Open(m)
	if err != nil {
		return false
	}
	err = errors.Join(to.state.Receive(m, archive), archive.Close())
	s.r.say("site %d sends site %d a snapshot at entry %d: %v", s.id, to.id, m.GetIndex(), err)
	return err == nil
}

func (s *spot) receive(data []byte) {
	m := &raftpb.Message{}
	if err := proto.Unmarshal(data, m); err != nil {
		s.r.fail(err)
		return
	}
	if s.r.trace != nil && worthTelling(m) {
		s.r.say("%d -> %d: %s", m.GetFrom(), s.id, describe(m))
	}
	_ = s.core.Receive(m) // a full inbox drops it
	s.wake()
}

// keys returns the keys of the member.
func (s *spot) keys() map[string]bool {
	there := map[string]bool{}
	all, err := s.machine.View().Keys.Range(&etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		s.r.fail(fmt.Errorf("site %d: %w", s.id, err))
	}
	var a answer
	a.setRange(all)
	for _, k := range a.kvs {
		there[k.key] = true
	}
	return there
}

// noteCommitted adds a key to committed, if it is new and the disks have been restored.
func (s *spot) noteCommitted(key string, index uint64) {
	if s.r.restored && s.committed[key] == 0 {
		s.committed[key] = index
	}
}

// spotStages implements replica.Stages for a spot. Each stage takes the same time for each
// task, so that the tasks end in order.
type spotStages spot

// InPlace implements replica.Stages.
func (s *spotStages) InPlace() bool { return s.r.rng.IntN(2) == 0 }

// Append implements replica.Stages.
func (s *spotStages) Append(tasks []*raft.Append) {
	s.later(time.Millisecond, func() { s.core.WriteLog(tasks) })
}

// Apply implements replica.Stages.
func (s *spotStages) Apply(task *raft.Apply) {
	s.later(500*time.Microsecond, func() { s.core.ApplyEntries(task) })
}

// Prepare implements replica.Stages.
func (s *spotStages) Prepare() { s.core.PrepareLog() }

// Checkpoint implements replica.Stages.
func (s *spotStages) Checkpoint() { s.later(10*time.Millisecond, s.core.MakeCheckpoint) }

// Install implements replica.Stages.
func (s *spotStages) Install(task *raft.Append) {
	s.later(10*time.Millisecond, func() {
		s.core.InstallSnapshot(task)
		s.r.out.Snapshots++
	})
}

func (s *spotStages) later(d time.Duration, do func()) {
	h := (*spot)(s)
	h.after(d, func() {
		do()
		h.wake()
	})
}

// spotState implements replica.State for a spot.
type spotState spot

// Apply implements replica.State.
func (s *spotState) Apply(entries []*raftpb.Entry, wanted func(uint64) bool, done func(uint64, any, error)) ([]*raftpb.ConfChange, *raftpb.ConfState, error) {
	for _, e := range entries {
		var r etcdserverpb.InternalRaftRequest
		if e.GetType() == raftpb.EntryNormal && r.UnmarshalVT(e.GetData()) == nil && r.Put != nil {
			(*spot)(s).noteCommitted(string(r.Put.Key), e.GetIndex())
		}
	}
	return s.state.Apply(entries, wanted, done)
}

// Durable implements replica.State.
func (s *spotState) Durable() uint64 { return s.machine.Durable() }

// Busy implements replica.State.
func (s *spotState) Busy() bool { return false }

// Flush implements replica.State. It waits for the flush, because a background flush would end
// at a nondeterministic time.
func (s *spotState) Flush() error { return s.tables.flush(s.data.Store(), true) }

// Sweep implements replica.State.
func (s *spotState) Sweep() (bool, error) { return s.machine.Sweep() }

// Checkpoint implements replica.State.
func (s *spotState) Checkpoint() (*raftpb.SnapshotMetadata, error) {
	if err := s.Flush(); err != nil {
		return nil, err
	}
	return s.state.Checkpoint()
}

// Discard implements replica.State.
func (s *spotState) Discard(index uint64) { s.state.Discard(index) }

// Install implements replica.State.
func (s *spotState) Install(m *raftpb.SnapshotMetadata) error {
	if err := s.state.Install(m); err != nil {
		return err
	}
	s.tables = mostTables // the number of tables in the received store is unknown
	for key := range (*spot)(s).keys() {
		(*spot)(s).noteCommitted(key, m.GetIndex())
	}
	return nil
}

// Drop implements replica.State.
func (s *spotState) Drop(m *raftpb.SnapshotMetadata) { s.state.Drop(m) }
