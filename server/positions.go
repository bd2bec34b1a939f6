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
	return peer.Position{Applied: v.Applied, Revision: v.Keys.Revision}
}

// checkPosition compares the revision of this member with those of the others, before clients are served. Raft cannot tell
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
		m.askPositions(ctx, members.Members, found)
		same, different := found.count()
		switch {
		case 2*different > len(members.Members):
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
		select {
		case <-time.After(askPause):
		case <-m.replica.Done():
			return m.ended()
		case err := <-m.failed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

const positionAdvice = "if members were restored, restore all from the same snapshot; or remove the member with the wrong data, and add it anew without data"

// verdicts has the last comparison with each member that has answered: a description of the contradiction, or "" for none.
type verdicts map[uint64]string

// count returns the numbers of members that agree with this one, itself included, and that contradict it.
func (v verdicts) count() (same, different int) {
	different = len(v.contradictions())
	return 1 + len(v) - different, different
}

func (v verdicts) contradictions() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Values(v)), func(text string) bool { return text == "" })
}

// askPositions asks the other members concurrently, and updates found. It returns as soon as most members agree with this one.
func (m *Member) askPositions(ctx context.Context, members []member.Member, found verdicts) {
	ctx, cancel := context.WithTimeout(ctx, positionTimeout)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex // guards found
	for _, one := range members {
		if one.ID == m.state.Data.Identity.MemberID {
			continue
		}
		asking.Go(func() {
			verdict, known := m.askPosition(ctx, one)
			mu.Lock()
			defer mu.Unlock()
			if known {
				found[one.ID] = verdict
			}
			if same, _ := found.count(); 2*same > len(members) {
				cancel()
			}
		})
	}
	asking.Wait()
}

// askPosition returns the value of verdicts for a member. Positions that lie close together reveal more, so it compares
// with the own position before the request and after it.
func (m *Member) askPosition(ctx context.Context, one member.Member) (verdict string, known bool) {
	for _, url := range m.peers.transport.InUseFirst(one.PeerURLs) {
		before := m.position()
		theirs, err := m.peers.client.Position(ctx, url)
		if err != nil || theirs.Applied == 0 {
			continue
		}
		for _, own := range []peer.Position{before, m.position()} {
			if own.Contradicts(theirs) {
				return fmt.Sprintf("member %x has revision %d at entry %d, and this member has revision %d at entry %d",
					one.ID, theirs.Revision, theirs.Applied, own.Revision, own.Applied), true
			}
		}
		return "", true
	}
	return "", false
}
