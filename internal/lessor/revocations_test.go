package lessor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// lagging returns a model with the leases 1 and 2, of 100 seconds. Its apply stage is stalled.
func lagging(t *testing.T) *model {
	m := newModel(t)
	m.submitGrant(1, 100)
	m.submitGrant(2, 100)
	m.commit(2)
	m.stallApply()
	return m
}

// The follower may have answered for the committed entries.
func TestRenew_FollowsACommittedRevocation(t *testing.T) {
	for committed, want := range []int64{100, 0, 5} {
		synctest.Test(t, func(t *testing.T) {
			m := lagging(t)
			m.submitRevoke(1)
			m.submitGrant(1, 5)
			m.commit(committed)
			ttl := m.startRenewal(1)
			require.NoError(t, m.renewAndCancel(2), "other leases must not wait")
			m.resumeApply()
			require.Equal(t, want, <-ttl)
		})
	}
}

// The leader applies the expiry, but not yet the grant that had been committed before the renewal.
func TestRenew_FindsTheGrantAfterAnExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		m.submitGrant(1, 1)
		m.commit(1)
		m.run(time.Second)
		m.stallApply()
		m.commit(1)
		expiry := m.stall.Load()
		m.stallApply()
		m.submitGrant(1, 60)
		m.commit(1)
		ttl := m.startRenewal(1)
		close(*expiry)
		m.check()
		m.resumeApply()
		require.EqualValues(t, 60, <-ttl)
	})
}

func TestRenew_IgnoresALostRevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		m.submitGrant(1, 100)
		m.commit(1)
		for _, id := range []int64{4, 3, 2, 1} { // the last index is above the log of the next terms
			m.submitRevoke(id)
		}
		m.depose(0)
		m.elect()
		m.commit(1)
		m.tick()
		m.confirm()
		require.NoError(t, m.renewAndCancel(1), "the renewal must not wait")
	})
}
