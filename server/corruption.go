package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/member"
	"etcd.alt/internal/mvcc"
	"etcd.alt/internal/proposer"
)

// Bounds of a comparison of hashes.
const (
	// hashTimeout is how much longer than this member the others may take to compute their hashes,
	// which requires reading all keys. hashTimeout also limits the proposal of an alarm.
	hashTimeout = 30 * time.Second
	// hashRounds limits the attempts to get comparable hashes. Two hashes are not comparable if a
	// compaction happened between them.
	hashRounds = 3
	// hashTries limits the tries of a comparison if a member does not answer.
	hashTries = 3
	// uncompacted is the time without a compaction after which all keys are hashed. Otherwise the
	// hashes of compactions are compared, which cost nothing extra.
	uncompacted = 24 * time.Hour
	// askPause is the pause before another member is asked again, or an alarm is proposed again.
	askPause = 200 * time.Millisecond
)

// ErrCorrupt is returned by Start if the keys of this member are not those of the others.
var ErrCorrupt = errors.New("found data inconsistency with peers")

// checkInitialHash compares the keys of this member with those of the others, before clients
// are served. A member that does not answer in time is not compared. If hashes differ, the check passes only if
// most members have the hash of this one.
func (m *Member) checkInitialHash(ctx context.Context) error {
	if !m.config.InitialCorruptCheck {
		return nil
	}
	m.logger.Info("starting initial corruption check", zap.String("member-id", hex(m.state.Data.Identity.MemberID)), zap.Duration("timeout", hashTimeout))
	own, others, err := m.compareHashes(ctx, 0)
	if err != nil {
		return fmt.Errorf("initial corruption check: %w", err)
	}
	if err := initialVerdict(m.state.Data.Identity.MemberID, own, others); err != nil {
		return err
	}
	m.logger.Info("initial corruption check passed", zap.Int64("revision", own.Revision))
	return nil
}

// initialVerdict returns the error of checkInitialHash. It advises to delete the data of this member only if most members
// agree on another hash.
func initialVerdict(self uint64, own mvcc.Hash, others []otherHash) error {
	same, differ := 1, 0
	for _, o := range others {
		if o.known && o.hash == own.Hash {
			same++
		} else if o.known {
			differ++
		}
	}
	if differ == 0 || 2*same > len(others)+1 {
		return nil
	}
	advice := "no hash has a majority, so the data of this member may be right: keep it until you have compared the keys"
	if slices.Contains(suspects(self, own.Hash, others), self) {
		advice = "remove this member, and add it anew without data"
	}
	return fmt.Errorf("member %x %w: %d of %d other members have another hash at revision %d; %s", self, ErrCorrupt, differ, len(others), own.Revision, advice)
}

// routineCorruption compares the hashes of all members while this one leads, at the configured
// intervals, until the member stops.
func (m *Member) routineCorruption() {
	c := m.config
	ctx, cancel := m.untilStop()
	defer cancel()
	var keys, compactions <-chan time.Time // nil never fires
	if c.CorruptCheckTime > 0 {
		t := time.NewTicker(c.CorruptCheckTime)
		defer t.Stop()
		keys = t.C
	}
	if c.CompactHashCheck && c.CompactHashCheckTime > 0 {
		t := time.NewTicker(c.CompactHashCheckTime)
		defer t.Stop()
		compactions = t.C
	}
	schedule := hashSchedule{since: time.Now()}
	for {
		select {
		case <-ctx.Done():
			return
		case <-keys:
			if m.service.Leads() {
				m.checkHash(ctx, 0)
			}
		case now := <-compactions:
			at, due := schedule.take(now, max(m.state.View().Keys.Compacted, 0), m.service.Leads())
			if due && m.checkHash(ctx, at) {
				schedule.left = 0
			}
		}
	}
}

// hashSchedule decides when hashes are compared: after each compaction, and after the time uncompacted without one.
// That time also passes while the member follows. Otherwise daily changes of the leader would prevent all comparisons.
type hashSchedule struct {
	compacted int64     // the revision of the newest compaction; 0 for none
	since     time.Time // when the last comparison became due
	revision  int64     // the revision of that comparison; 0 for the newest one
	left      int       // its remaining tries
}

// take reports whether this member has to compare the hashes at a revision now. If so, it uses one try.
func (s *hashSchedule) take(now time.Time, compacted int64, leads bool) (revision int64, due bool) {
	switch {
	case compacted != s.compacted:
		*s = hashSchedule{compacted: compacted, since: now, revision: compacted, left: hashTries}
	case leads && now.Sub(s.since) > uncompacted:
		s.since, s.revision, s.left = now, 0, hashTries
	}
	if !leads || s.left == 0 {
		return 0, false
	}
	s.left--
	return s.revision, true
}

// checkHash compares the hashes of all members at a revision, 0 for the newest, and raises the
// alarm CORRUPT for those that differ. It reports whether all could be compared, and all alarms were raised.
func (m *Member) checkHash(ctx context.Context, revision int64) bool {
	own, others, err := m.currentHashes(ctx, revision)
	if errors.Is(err, errs.Stopped) || ctx.Err() != nil {
		return false
	}
	if err != nil {
		m.logger.Warn("failed to check hashes of members", zap.Int64("revision", revision), zap.Error(err))
		return errors.Is(err, errs.Compacted) // a later compaction will be compared instead
	}
	raising, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	self := m.state.Data.Identity.MemberID
	ids := suspects(self, own.Hash, others)
	if undecided(own.Hash, others) && !slices.Contains(ids, self) {
		ids = slices.Insert(ids, 0, self) // so that no member is repaired with this member's state
	}
	for _, id := range ids {
		err := m.retryCorrupt(raising, id)
		if errors.Is(err, errMembersChanged) {
			return m.checkHash(ctx, revision)
		}
		if err != nil {
			m.logger.Error("failed to raise the alarm CORRUPT", zap.String("member-id", hex(id)), zap.Error(err))
			return false // this member's own alarm, if any, must precede the others
		}
	}
	return !slices.ContainsFunc(others, func(o otherHash) bool { return !o.known })
}

// currentHashes calls compareHashes. If hashes differ, and members or alarms have changed meanwhile, it repeats
// the call: the member that differs may have been repaired or removed.
func (m *Member) currentHashes(ctx context.Context, revision int64) (mvcc.Hash, []otherHash, error) {
	for {
		before := m.state.View().Members
		own, others, err := m.compareHashes(ctx, revision)
		if err != nil || !slices.ContainsFunc(others, func(o otherHash) bool { return o.known && o.hash != own.Hash }) {
			return own, others, err
		}
		if now, err := m.service.CurrentMembers(ctx); err != nil || now == before {
			return own, others, err
		}
	}
}

// otherHash is the hash of another member.
type otherHash struct {
	id    uint64
	hash  uint32
	known bool // hash was received and is comparable with this member's
}

// suspects returns the members with a hash that differs from the majority's. Without a majority it
// returns those that differ from this member.
func suspects(self uint64, own uint32, others []otherHash) (ids []uint64) {
	right, count := own, map[uint32]int{own: 1}
	for _, o := range others {
		if o.known {
			count[o.hash]++
		}
	}
	for hash, n := range count {
		if 2*n > len(others)+1 {
			right = hash
		}
	}
	if own != right {
		ids = append(ids, self)
	}
	for _, o := range others {
		if o.known && o.hash != right {
			ids = append(ids, o.id)
		}
	}
	return ids
}

// undecided reports whether another hash is at least as frequent as this member's.
func undecided(own uint32, others []otherHash) bool {
	count := map[uint32]int{own: 1}
	for _, o := range others {
		if o.known {
			count[o.hash]++
		}
	}
	for hash, n := range count {
		if hash != own && n >= count[own] {
			return true
		}
	}
	return false
}

// errMembersChanged means that a suspected member may have been repaired or removed.
var errMembersChanged = errors.New("members or alarms have changed")

// retryCorrupt calls raiseCorrupt until it succeeds or ctx ends: in a tie, one alarm alone may accuse the healthy member.
// It returns errMembersChanged if the member was removed meanwhile. After other changes of members or alarms it does so, too,
// unless that member or this one has the alarm.
func (m *Member) retryCorrupt(ctx context.Context, id uint64) error {
	before := m.state.View().Members
	err := m.raiseCorrupt(ctx, id)
	for err != nil && !errors.Is(err, errs.Stopped) && pause(ctx) {
		var now *member.View
		if now, err = m.service.CurrentMembers(ctx); err != nil {
			continue
		}
		_, present := now.Get(id)
		if !present || now != before && !accused(now, id) && !accused(now, m.state.Data.Identity.MemberID) {
			return errMembersChanged
		}
		err = m.raiseCorrupt(ctx, id)
	}
	return err
}

// accused reports whether a member has the alarm CORRUPT.
func accused(v *member.View, id uint64) bool {
	return slices.Contains(v.Alarms, member.Alarm{MemberID: id, Type: etcdserverpb.AlarmType_CORRUPT})
}

// raiseCorrupt raises the alarm CORRUPT for a member, unless it is already raised.
func (m *Member) raiseCorrupt(ctx context.Context, id uint64) error {
	alarm := member.Alarm{MemberID: id, Type: etcdserverpb.AlarmType_CORRUPT}
	if members := m.state.View().Members; members.Raise(alarm) == members {
		return nil
	}
	m.logger.Error("found corrupt member: raising the alarm CORRUPT; restart that member with --repair-corruption", zap.String("member-id", hex(id)))
	return m.proposeAlarm(ctx, etcdserverpb.AlarmRequest_ACTIVATE, alarm)
}

// proposeAlarm raises or disarms an alarm through the log.
func (m *Member) proposeAlarm(ctx context.Context, action etcdserverpb.AlarmRequest_AlarmAction, alarm member.Alarm) error {
	r := &etcdserverpb.InternalRaftRequest{
		Header: &etcdserverpb.RequestHeader{ID: proposer.FirstRequestID(m.state.Data.Identity.MemberID)},
		Alarm:  &etcdserverpb.AlarmRequest{Action: action, MemberID: alarm.MemberID, Alarm: alarm.Type},
	}
	data, err := r.MarshalVT()
	if err != nil {
		return err
	}
	done := make(applied, 1)
	if err := m.replica.Propose(r.Header.ID, data, done); err != nil {
		return err
	}
	m.replica.Kick()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// applied implements replica.Caller for a waiting goroutine. It needs a capacity of 1.
type applied chan error

// Done implements replica.Caller.
func (a applied) Done(_ any, err error) { a <- err }

func hex(id uint64) string { return fmt.Sprintf("%x", id) }

// compareHashes hashes the keys of all members at a revision, 0 for the newest. Hashes are
// comparable if both members have compacted at the same revision. A disputed hash is compared with no other.
func (m *Member) compareHashes(ctx context.Context, revision int64) (own mvcc.Hash, others []otherHash, err error) {
	var ask []member.Member
	for _, one := range m.state.View().Members.Members {
		if one.ID != m.state.Data.Identity.MemberID {
			ask = append(ask, one)
		}
	}
	if own, others, err = m.collectHashes(ctx, revision, ask); err != nil || len(others) == 0 {
		return own, others, err
	}
	found := m.askIncomparable(ctx, ask, others)
	markContradicting(own.Hash, others, found)
	for i, o := range others {
		switch {
		case found[o.id].contradiction != "":
			m.logger.Error("found different revisions", zap.String("member-id", hex(o.id)), zap.String("revisions", found[o.id].contradiction))
		case !o.known && revision != 0:
			m.logger.Debug("cannot compare the hash of a compaction", zap.String("member-id", hex(o.id)), zap.Int64("revision", own.Revision))
		case !o.known:
			m.logger.Warn("cannot compare the hash of a member", zap.String("member-id", hex(o.id)), zap.Strings("peer-urls", ask[i].PeerURLs), zap.Int64("revision", own.Revision))
		case o.hash != own.Hash:
			m.logger.Error("found different hash values", zap.String("member-id", hex(o.id)), zap.Int64("revision", own.Revision),
				zap.Int64("compact-revision", own.Compacted), zap.Uint32("local-hash", own.Hash), zap.Uint32("remote-hash", o.hash))
		}
	}
	return own, others, nil
}

// collectHashes returns the hashes of this member and of the members in ask; for a disputed hash it asks none. At the
// revision 0 it tries again while a hash is missing. It returns the round with the most hashes, because the time may
// run out in a later one.
func (m *Member) collectHashes(ctx context.Context, revision int64, ask []member.Member) (own mvcc.Hash, others []otherHash, err error) {
	began := time.Now()
	if own, _, err = m.service.HashKV(ctx, revision); err != nil || len(ask) == 0 || own.Disputed {
		return own, nil, err
	}
	// The other members need about as long for their hashes as this one did.
	asking, cancel := context.WithTimeout(ctx, hashTimeout+time.Since(began))
	defer cancel()
	others, known := m.askHashes(asking, own, ask)
	for round := 1; known < len(ask) && revision == 0 && round < hashRounds && pause(asking); round++ {
		next, _, err := m.service.HashKV(ctx, revision)
		if err != nil {
			return own, others, err
		}
		if theirs, n := m.askHashes(asking, next, ask); n >= known {
			own, others, known = next, theirs, n
		}
	}
	return own, others, ctx.Err()
}

// askHashes asks members concurrently for their hashes at own.Revision. known is the number of those that are comparable with own.
func (m *Member) askHashes(ctx context.Context, own mvcc.Hash, ask []member.Member) (others []otherHash, known int) {
	others = make([]otherHash, len(ask))
	answers := make(chan bool, len(ask))
	for i, one := range ask {
		go func() {
			hash, ok := m.askHash(ctx, own, one)
			others[i] = otherHash{id: one.ID, hash: hash, known: ok}
			answers <- ok
		}()
	}
	for range ask {
		if <-answers {
			known++
		}
	}
	return others, known
}

// askHash requests a member's hash at own.Revision, and retries while the member lags. ok reports
// whether the hash is comparable with own.
func (m *Member) askHash(ctx context.Context, own mvcc.Hash, one member.Member) (hash uint32, ok bool) {
	for _, url := range m.peers.transport.InUseFirst(one.PeerURLs) {
		theirs, err := m.peers.client.HashKV(ctx, url, own.Revision)
		for errors.Is(err, errs.FutureRev) && pause(ctx) {
			theirs, err = m.peers.client.HashKV(ctx, url, own.Revision)
		}
		if err == nil && theirs.CompactRevision != own.Compacted || errors.Is(err, errs.Compacted) && own.Compacted == own.Revision {
			// At a compacted revision, a member returns the hash from before the compaction, unless
			// it was restarted since. It refuses to return a disputed one.
			if theirs, err = m.peers.client.HashKV(ctx, url, 0); err == nil && theirs.Current != own.Revision {
				return 0, false
			}
		}
		if err == nil {
			omitsMarker := own.Marked && m.peers.transport.IsFirstRelease(one.ID)
			return theirs.Hash, theirs.CompactRevision == own.Compacted && !omitsMarker
		}
		if _, ok := errors.AsType[*errs.Error](err); ok {
			return 0, false
		}
	}
	return 0, false
}

// pause waits for askPause. It returns false if ctx ends first.
func pause(ctx context.Context) bool {
	select {
	case <-time.After(askPause):
		return true
	case <-ctx.Done():
		return false
	}
}
