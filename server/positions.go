package server

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"etcd.alt/internal/member"
	"etcd.alt/internal/peer"
)

// positionTimeout limits one request for the position of another member.
const positionTimeout = 2 * time.Second

// position returns the applied index and the revision of this member.
func (m *Member) position() peer.Position {
	v := m.state.View()
	return peer.Position{Member: m.state.Data.Identity.MemberID, Applied: v.Applied, Revision: v.Keys.Revision}
}

// checkPosition compares the revision of this member with those of the voters, before clients are served. Raft cannot tell
// restored members apart: each log begins at the same entry, whichever snapshot the member has, or none.
//
// If most members contradict this one, checkPosition returns ErrCorrupt. In a tie, a member that has never served waits for further members.
func (m *Member) checkPosition(ctx context.Context) error {
	self := m.state.Data.Identity.MemberID
	found := verdicts{}
	for logged := (time.Time{}); ; {
		members := m.state.View().Members
		if accused(members, self) {
			return nil // the cluster refuses writes, and the alarm may be wrong
		}
		asked := voters(members, self)
		majority := len(asked)/2 + 1
		maps.DeleteFunc(found, func(id uint64, _ verdict) bool { return members.IsRemoved(id) })
		m.askPositions(ctx, asked, majority, found)
		same, different := found.count()
		switch {
		case different >= majority:
			return fmt.Errorf("member %x %w: %s; %s", self, ErrCorrupt, strings.Join(found.contradictions(), "; "), positionAdvice)
		case different == 0:
			return nil
		case time.Since(logged) >= waitReport:
			logged = time.Now()
			m.logger.Error(ErrCorrupt.Error()+": "+positionAdvice, zap.Strings("revisions", found.contradictions()))
		}
		if own, _ := members.Get(self); same > different || len(own.ClientURLs) > 0 {
			return nil
		}
		paused := make(chan struct{})
		time.AfterFunc(askPause, func() { close(paused) })
		if err := m.waitReplica(ctx, paused); err != nil {
			return err
		}
	}
}

const positionAdvice = "if members were restored, restore all from the same snapshot; or remove the member with the wrong data, and add it anew without data"

// voters returns the members with a vote, and the member self even if it is a learner.
func voters(members *member.View, self uint64) []member.Member {
	return slices.DeleteFunc(slices.Clone(members.Members), func(one member.Member) bool { return one.Learner && one.ID != self })
}

// verdict is the comparison of another member's position with this member's.
type verdict struct {
	peer.Position
	contradiction string // a description for operators; "" if the positions fit
}

// verdicts has the last verdict for each member that has answered.
type verdicts map[uint64]verdict

// count returns the numbers of members that agree with this one, itself included, and that contradict it.
func (v verdicts) count() (same, different int) {
	different = len(v.contradictions())
	return 1 + len(v) - different, different
}

func (v verdicts) contradictions() (texts []string) {
	for _, id := range slices.Sorted(maps.Keys(v)) {
		if text := v[id].contradiction; text != "" {
			texts = append(texts, text)
		}
	}
	return texts
}

// askPositions asks the other members concurrently, and updates found. It returns as soon as enough members agree, this one included.
func (m *Member) askPositions(ctx context.Context, members []member.Member, enough int, found verdicts) {
	ctx, cancel := context.WithTimeout(ctx, positionTimeout)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex // guards found
	for _, one := range members {
		if one.ID == m.state.Data.Identity.MemberID {
			continue
		}
		asking.Go(func() {
			v, known := m.askPosition(ctx, one)
			mu.Lock()
			defer mu.Unlock()
			if known {
				found[one.ID] = v
			}
			if same, _ := found.count(); same >= enough {
				cancel()
			}
		})
	}
	asking.Wait()
}

// askPosition requests the position of a member. Positions that lie close together reveal more, so it compares
// with the own position before the request and after it.
func (m *Member) askPosition(ctx context.Context, one member.Member) (v verdict, known bool) {
	for _, url := range m.peers.transport.InUseFirst(one.PeerURLs) {
		before := m.position()
		theirs, err := m.peers.client.Position(ctx, url)
		if err != nil || theirs.Member != one.ID || theirs.Applied == 0 { // two clusters may have one ID, and reuse an address
			continue
		}
		for _, own := range []peer.Position{before, m.position()} {
			if own.Contradicts(theirs) {
				return verdict{theirs, fmt.Sprintf("member %x has revision %d at entry %d, and this member has revision %d at entry %d",
					one.ID, theirs.Revision, theirs.Applied, own.Revision, own.Applied)}, true
			}
		}
		return verdict{Position: theirs}, true
	}
	return verdict{}, false
}

// askIncomparable returns the verdicts for the members in ask without a known hash in others. A member that has lost revisions
// would otherwise count as one that lags.
func (m *Member) askIncomparable(ctx context.Context, ask []member.Member, others []otherHash) verdicts {
	var unknown []member.Member
	for i, o := range others {
		if !o.known {
			unknown = append(unknown, ask[i])
		}
	}
	found := verdicts{}
	m.askPositions(ctx, unknown, len(unknown)+1, found)
	return found
}

// markContradicting gives the members with a contradiction a hash that differs from own. It does so only if the majority is
// clear: most members have the hash own, or most members contradict this one but not each other.
func markContradicting(own uint32, others []otherHash, found verdicts) {
	same, united := 1, true
	var contradicting []*otherHash
	for i, o := range others {
		if o.known && o.hash == own {
			same++
		} else if v := found[o.id]; v.contradiction != "" {
			united = united && !slices.ContainsFunc(contradicting, func(c *otherHash) bool { return found[c.id].Contradicts(v.Position) })
			contradicting = append(contradicting, &others[i])
		}
	}
	if all := len(others) + 1; 2*same > all || united && 2*len(contradicting) > all {
		for _, o := range contradicting {
			o.hash, o.known = ^own, true
		}
	}
}
