package lease

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func viewOf(leases ...Lease) *View {
	s := newState()
	for _, l := range leases {
		s.leases.Set(l.ID, l)
	}
	v, _ := s.Publish()
	return v
}

func promoted(p Pace, leases ...Lease) *Keeper {
	k := NewKeeper(p)
	k.Promote(1, viewOf(leases...), 0)
	k.ConfirmLeader(0)
	return k
}

func noKeys(int64) int { return 0 }

func gone(ids ...int64) (changes []Change) {
	for _, id := range ids {
		changes = append(changes, Change{Lease{ID: id}, Revoked})
	}
	return changes
}

// A new leader extends each lease from its logged remaining TTL by the duration of the
// election.
func TestPromote_ExtendsLeasesByTheElection(t *testing.T) {
	k := promoted(Pace{Extension: time.Second}, Lease{1, 100, 0}, Lease{2, 100, 40}, Lease{3, 2, 0})
	left := func(id int64, now time.Duration) time.Duration {
		d, ok := k.Left(id, now)
		require.True(t, ok)
		return d
	}
	require.Equal(t, 101*time.Second, left(1, 0))
	require.Equal(t, 31*time.Second, left(2, 10*time.Second))
	require.Equal(t, time.Duration(0), left(3, 10*time.Second))
	_, ok := k.Left(4, 0)
	require.False(t, ok)
	k.Demote()
	require.Zero(t, k.Term())
	_, ok = k.Left(1, 0)
	require.False(t, ok)
	_, came, _ := k.Renew(1, 0)
	require.Equal(t, Unknown, came)
	require.Zero(t, k.Look(time.Hour, noKeys))
	k.Apply([]Change{{Lease{5, 10, 0}, Granted}}, 0)
	require.Zero(t, k.Len(), "a follower tracks no leases")
}

// A lease expires after its TTL, is returned once, and is removed when its revocation is
// applied.
func TestExpiry_ReturnsEachLeaseOnce(t *testing.T) {
	k := promoted(Pace{})
	k.Apply([]Change{{Lease{1, 2, 0}, Granted}, {Lease{2, 2, 0}, Granted}}, time.Second)
	k.Apply([]Change{{Lease{1, 2, 0}, Granted}}, 2*time.Second) // applied twice
	k.ConfirmLeader(2 * time.Second)
	ttl, came, _ := k.Renew(2, 2*time.Second)
	require.Equal(t, Renewed, came)
	require.EqualValues(t, 2, ttl)
	require.Empty(t, k.Look(3*time.Second-1, noKeys).Revoke)
	require.Equal(t, []int64{1}, k.Look(3*time.Second, noKeys).Revoke)
	require.Empty(t, k.Look(3*time.Second, noKeys).Revoke)
	_, came, _ = k.Renew(1, 3*time.Second)
	require.Equal(t, Ended, came)
	k.Retry(1, 3*time.Second)
	_, came, _ = k.Renew(1, 3*time.Second)
	require.Equal(t, Ended, came, "a renewal does not revive an expired lease")
	require.Empty(t, k.Look(3*time.Second, noKeys).Revoke)
	require.Equal(t, []int64{1, 2}, k.Look(4*time.Second, noKeys).Revoke)
	k.Apply(gone(1, 1), 4*time.Second)
	_, came, _ = k.Renew(1, 4*time.Second)
	require.Equal(t, Unknown, came)
	k.Retry(1, 4*time.Second)
	require.Equal(t, 1, k.Len())
	// This one has expired, but was not returned yet.
	k.Apply([]Change{{Lease{3, 5, 0}, Granted}}, 4*time.Second)
	_, came, _ = k.Renew(3, 9*time.Second)
	require.Equal(t, Ended, came)
}

// Each batch of expired leases is limited, by their number and by their keys. A lease with more
// keys than the limit has a batch of its own.
func TestExpiry_BatchesAreLimited(t *testing.T) {
	var all []Lease
	for id := range int64(1000) {
		all = append(all, Lease{id + 1, 2, 0})
	}
	k := NewKeeper(Pace{Revokes: 100, Looks: 60})
	k.Promote(1, viewOf(all[:900]...), 0)
	k.Apply([]Change{{Lease{901, 2, 0}, Granted}}, 0)
	keys := func(id int64) int {
		switch {
		case id > 50:
			return 1
		case id == 50:
			return MostRevokedKeys + 1
		}
		return 0
	}
	now, looks, revoked := 2*time.Second, 0, map[int64]bool{}
	for len(revoked) < 901 {
		due := k.Look(now, keys)
		total := 0
		for _, id := range due.Revoke {
			require.False(t, revoked[id])
			revoked[id] = true
			total += keys(id)
		}
		require.True(t, total <= MostRevokedKeys || len(due.Revoke) == 1, "%d", total)
		if len(due.Revoke) == 0 {
			t.Fatal("no more leases are returned")
		}
		k.Apply(gone(due.Revoke...), now)
		looks++
	}
	require.Less(t, looks, 25)
	require.Zero(t, k.Len())
	require.Zero(t, k.revoking)
}

func TestExpiry_LimitsLeasesAndKeysSeparately(t *testing.T) {
	var all []Lease
	for id := range int64(900) {
		all = append(all, Lease{id + 1, 2, 0})
	}
	for keys, want := range map[int]int{0: 250, 1: 250, 125: 32, 2000: 2, 5000: 1} {
		k := promoted(Pace{}, all...)
		look := func() []int64 { return k.Look(time.Minute, func(int64) int { return keys }).Revoke }
		first := look()
		require.Equal(t, want, len(first), "with %d keys", keys)
		require.Empty(t, look())
		k.Retry(first[0], time.Minute)
		k.Apply(gone(first[1:]...), time.Minute)
		require.Len(t, look(), want, "with %d keys", keys)
	}
}

// If many leases have expired when a leader takes over, they are returned slowly.
func TestExpiry_IsSpreadAfterATakeover(t *testing.T) {
	var all []Lease
	for id := range int64(10_000) {
		all = append(all, Lease{id + 1, 10 + id%3, 0})
	}
	all[0].TTL = 50 // it ends long after the others, and needs no delay
	k := promoted(Pace{Revokes: 1 << 20, Looks: 1 << 20}, all...)
	total := 0
	for now := time.Duration(0); k.Len() > 0; now += time.Second {
		ended := 0
		for more := true; more; {
			due := k.Look(now, noKeys)
			more = due.More
			for _, id := range due.Revoke {
				require.GreaterOrEqual(t, now, seconds(all[id-1].TTL), "none ends before its time")
			}
			ended += len(due.Revoke)
			k.Apply(gone(due.Revoke...), now)
		}
		require.LessOrEqual(t, ended, spread)
		total += ended
		require.Less(t, now, time.Minute)
	}
	require.Equal(t, 10_000, total)
}

// With frequent elections, the last leases of the spread would otherwise never end.
func TestCheckpoints_IgnoreTheDelayOfASpreadLease(t *testing.T) {
	const last, ttl, look = 60 * spread, 10, 100 * time.Millisecond
	var all []Lease
	for id := range int64(last) {
		all = append(all, Lease{id + 1, ttl, 0})
	}
	k, logged := promoted(Pace{Revokes: last, Checkpoints: 10 * last}, all...), int64(ttl)
	for now := look; now < 3*ttl*time.Second; now += look {
		for due := (Due{More: true}); due.More; {
			due = k.Look(now, noKeys)
			for _, c := range due.Checkpoint {
				if c.ID == last {
					require.Less(t, c.Left(), logged, "each checkpoint lowers the TTL")
					logged = c.Left()
				}
			}
		}
		require.GreaterOrEqual(t, seconds(logged), seconds(ttl)-now, "a new leader does not end it too early")
	}
	require.EqualValues(t, 1, logged)
	left, _ := k.Left(last, 3*ttl*time.Second)
	require.Positive(t, left)

	k.ConfirmLeader(3 * ttl * time.Second)
	_, outcome, mark := k.Renew(last, 3*ttl*time.Second)
	require.Equal(t, NeedsCheckpoint, outcome)
	k.CheckpointApplied(last, mark, 3*ttl*time.Second)
	require.Contains(t, k.Look(3*ttl*time.Second+2*time.Second, noKeys).Checkpoint, Lease{last, ttl, ttl - 2}, "the renewal has ended the delay")
}

// A remaining TTL of 0 would stand for the full one.
func TestCheckpoints_LeaveASecondToAnOverdueLease(t *testing.T) {
	var all []Lease
	for id := range int64(piledUp) {
		all = append(all, Lease{id + 1, 10, 0})
	}
	for _, now := range []time.Duration{10 * time.Second, 10*time.Second + 1, 10500 * time.Millisecond} {
		k := promoted(Pace{Revokes: piledUp}, all...)
		due := k.Look(now, noKeys)
		require.Len(t, due.Revoke, spread)
		require.Contains(t, due.Checkpoint, Lease{piledUp, 10, 1})
		for _, c := range due.Checkpoint {
			k.Apply([]Change{{c, Checkpointed}}, now)
		}
		require.Zero(t, k.Look(now, noKeys), "one checkpoint is enough")
	}
}

// Remaining TTLs are checkpointed regularly: a new leader is wrong by at most a tenth of the
// TTL, or two seconds.
func TestCheckpoints_BoundTheErrorOfANewLeader(t *testing.T) {
	for _, ttl := range []int64{2, 5, 10, 60, 600, 36000} {
		k := promoted(Pace{})
		k.Apply([]Change{{Lease{1, ttl, 0}, Granted}}, 0)
		told, n := ttl, 0
		const look = 100 * time.Millisecond
		for now := look; now < seconds(ttl); now += look {
			due := k.Look(now, noKeys)
			for _, c := range due.Checkpoint {
				told = c.Remaining
				n++
				k.Apply([]Change{{c, Checkpointed}}, now)
			}
			left := seconds(ttl) - now
			wrong := seconds(told) - left
			require.GreaterOrEqual(t, wrong, time.Duration(0), "a new leader does not end it too early")
			require.Less(t, wrong, max(seconds(ttl)/10-intervalLag, leastInterval)+look)
		}
		require.LessOrEqual(t, n, int(max(12, ttl/300)))
	}
}

// After a renewal, the checkpoint in the log is too low. The client gets the answer when the
// log has the full TTL again.
func TestRenewal_ResetsTheCheckpoint(t *testing.T) {
	k := promoted(Pace{}, Lease{1, 60, 0}, Lease{2, 60, 30})
	_, came, mark := k.Renew(2, 0)
	require.Equal(t, NeedsCheckpoint, came, "the log has the checkpoint of an earlier leader")
	_, came, _ = k.CheckpointApplied(2, mark, 0)
	require.Equal(t, Renewed, came)
	_, came, _ = k.Renew(2, 0)
	require.Equal(t, Renewed, came)

	k.ConfirmLeader(5 * time.Second)
	_, came, _ = k.Renew(1, 5*time.Second)
	require.Equal(t, Renewed, came)
	require.Equal(t, []Lease{{2, 60, 54}}, k.Look(6*time.Second, noKeys).Checkpoint)
	require.Empty(t, k.Look(10500*time.Millisecond-1, noKeys).Checkpoint, "the time begins with the renewal")
	require.Equal(t, []Lease{{1, 60, 54}}, k.Look(11*time.Second, noKeys).Checkpoint)
	// The checkpoint is in flight. A client that renews now cannot know whether it is applied.
	k.ConfirmLeader(12 * time.Second)
	_, came, first := k.Renew(1, 12*time.Second)
	require.Equal(t, NeedsCheckpoint, came)
	k.Apply([]Change{{Lease{1, 60, 54}, Checkpointed}}, 12*time.Second)
	_, came, second := k.CheckpointApplied(1, first, 12*time.Second)
	require.Equal(t, NeedsCheckpoint, came, "a later checkpoint may be in the log")
	for _, c := range k.Look(18*time.Second, noKeys).Checkpoint {
		require.NotEqual(t, int64(1), c.ID, "the log has no more than the remaining TTL")
	}
	require.Contains(t, k.Look(24*time.Second, noKeys).Checkpoint, Lease{1, 60, 48}, "while the answer is awaited")
	k.ConfirmLeader(24 * time.Second)
	_, came, third := k.CheckpointApplied(1, second, 24*time.Second)
	require.Equal(t, NeedsCheckpoint, came)
	k.Apply([]Change{{Lease{1, 60, 0}, Checkpointed}}, 24*time.Second)
	_, came, _ = k.CheckpointApplied(1, third, 24*time.Second)
	require.Equal(t, Renewed, came)
	_, came, _ = k.Renew(1, 24*time.Second)
	require.Equal(t, Renewed, came)
	_, came, _ = k.CheckpointApplied(9, 0, 24*time.Second)
	require.Equal(t, Unknown, came)

	// The client did not wait for the answer. The log has the full TTL again, and later
	// checkpoints are made as usual.
	k = promoted(Pace{}, Lease{1, 60, 9})
	_, came, _ = k.Renew(1, 0)
	require.Equal(t, NeedsCheckpoint, came)
	require.Empty(t, k.Look(5500*time.Millisecond, noKeys).Checkpoint)
	k.Apply([]Change{{Lease{1, 60, 0}, Checkpointed}}, 5500*time.Millisecond)
	require.Equal(t, []Lease{{1, 60, 55}}, k.Look(5500*time.Millisecond, noKeys).Checkpoint)
}

// A checkpoint may take long, and the client counts the TTL from the answer. So the lease has its
// full TTL again when the checkpoint is applied. A lease that has expired meanwhile is lost.
func TestRenewal_CountsFromTheAnswer(t *testing.T) {
	k := promoted(Pace{}, Lease{1, 10, 4}, Lease{2, 10, 4})
	_, came, first := k.Renew(1, 0)
	require.Equal(t, NeedsCheckpoint, came)
	_, came, second := k.Renew(2, 0)
	require.Equal(t, NeedsCheckpoint, came)
	k.ConfirmLeader(8 * time.Second)
	ttl, came, _ := k.CheckpointApplied(1, first, 8*time.Second)
	require.Equal(t, Renewed, came)
	left, _ := k.Left(1, 8*time.Second)
	require.Equal(t, seconds(ttl), left)
	require.Equal(t, []int64{2}, k.Look(10*time.Second, noKeys).Revoke)
	_, came, _ = k.CheckpointApplied(2, second, 10*time.Second)
	require.Equal(t, Ended, came, "it is being revoked")
}

// Leases that expire before a checkpoint is useful take none of the limited number from others.
func TestCheckpoints_ShortLeasesDelayNoOthers(t *testing.T) {
	k := NewKeeper(Pace{Checkpoints: 10})
	k.Promote(1, viewOf(), 0)
	for id := range int64(1000) {
		k.Apply([]Change{{Lease{id + 1, 2, 0}, Granted}}, 0)
	}
	k.Apply([]Change{{Lease{5000, 60, 0}, Granted}}, 0)
	var written []Lease
	for now := time.Duration(0); now < 7*time.Second; now += 100 * time.Millisecond {
		due := k.Look(now, noKeys)
		written = append(written, due.Checkpoint...)
		k.Apply(gone(due.Revoke...), now)
	}
	require.Contains(t, written, Lease{5000, 60, 55})
}

// A lease granted after the leader's first entry and before its promotion has its TTL from the
// grant. It gets no extension.
func TestPromote_KeepsNewLeasesAsGranted(t *testing.T) {
	k := NewKeeper(Pace{Extension: time.Second})
	k.BecomeLeader(3)
	require.EqualValues(t, 3, k.ExpectedTerm())
	require.Zero(t, k.Term())
	k.Apply([]Change{{Lease{1, 10, 0}, Granted}, {Lease{2, 10, 0}, Granted}, {Lease{2, 10, 0}, Revoked}}, time.Second)
	require.Empty(t, k.Look(time.Minute, noKeys).Revoke, "its leases are not tracked yet")
	k.Promote(3, viewOf(Lease{1, 10, 0}, Lease{2, 10, 0}, Lease{3, 10, 0}), 1100*time.Millisecond)
	require.Zero(t, k.ExpectedTerm())
	for id, end := range map[int64]time.Duration{1: 11 * time.Second, 2: 12100 * time.Millisecond, 3: 12100 * time.Millisecond} {
		left, ok := k.Left(id, 2*time.Second)
		require.True(t, ok)
		require.Equal(t, end-2*time.Second, left, "lease %d", id)
	}
	// A first entry of another term is ignored.
	k.BecomeLeader(4)
	require.Zero(t, k.Len())
	k.Apply([]Change{{Lease{1, 10, 0}, Granted}}, time.Second)
	k.Promote(5, viewOf(Lease{1, 10, 0}), time.Second)
	left, _ := k.Left(1, time.Second)
	require.Equal(t, 11*time.Second, left)
	k.BecomeLeader(6)
	k.Demote()
	require.Zero(t, k.ExpectedTerm())
}

// The number of checkpoints in a second is limited, and each lease gets its turn.
func TestCheckpoints_AreLimited(t *testing.T) {
	const n, rate = 20_000, 1000
	k := NewKeeper(Pace{Checkpoints: rate})
	k.Promote(1, viewOf(), 0)
	for id := range int64(n) {
		k.Apply([]Change{{Lease{id + 1, 100, 0}, Granted}}, 0)
	}
	written, seconds := map[int64]bool{}, map[time.Duration]int{}
	for now := time.Duration(0); now < 40*time.Second; now += 100 * time.Millisecond {
		for more := true; more; {
			due := k.Look(now, noKeys)
			more = due.More
			require.LessOrEqual(t, len(due.Checkpoint), MostCheckpoints)
			for _, c := range due.Checkpoint {
				written[c.ID] = true
			}
			seconds[now/time.Second] += len(due.Checkpoint)
		}
	}
	require.Len(t, written, n)
	require.Zero(t, seconds[8])
	for s, did := range seconds {
		require.LessOrEqual(t, did, rate*5/4, "second %d", s)
	}
	require.Greater(t, seconds[20], rate*3/4)
}

// After a pause of the process, a member confirms that it still leads before it renews a lease.
func TestRenewal_ConfirmsLeadershipAfterAPause(t *testing.T) {
	k := promoted(Pace{Extension: time.Second}, Lease{1, 60, 0})
	renew := func(now time.Duration) Renewal {
		_, came, _ := k.Renew(1, now)
		return came
	}
	require.Equal(t, Renewed, renew(time.Second))
	require.Equal(t, LeadershipUnconfirmed, renew(time.Second+1))
	k.ConfirmLeader(time.Second + 1)
	require.Equal(t, Renewed, renew(time.Second+1))
	k.Ticked(2 * time.Second)
	require.NotEqual(t, LeadershipUnconfirmed, renew(3*time.Second))
	require.Equal(t, LeadershipUnconfirmed, renew(4*time.Second))
	k.Ticked(4 * time.Second)
	require.Equal(t, LeadershipUnconfirmed, renew(4*time.Second), "a late tick does not confirm the leadership")
	require.Equal(t, Ended, renew(2*time.Minute))
}

// Many leases with random operations are compared with a plain list of their ends.
func TestKeeper_AgainstAModel(t *testing.T) {
	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 2))
		k := promoted(Pace{Revokes: 3, Looks: 5})
		ends, out, id := map[int64]time.Duration{}, map[int64]bool{}, int64(0)
		ttl := map[int64]int64{}
		for now := time.Duration(0); now < 10*time.Minute; now += time.Duration(rng.IntN(300)) * time.Millisecond {
			switch n := rng.IntN(10); {
			case n < 4:
				id++
				ttl[id] = rng.Int64N(60) + 2
				k.Apply([]Change{{Lease{id, ttl[id], 0}, Granted}}, now)
				ends[id] = now + seconds(ttl[id])
			case n < 7 && id > 0:
				one := rng.Int64N(id) + 1
				k.ConfirmLeader(now)
				_, came, _ := k.Renew(one, now)
				end, there := ends[one]
				switch {
				case !there:
					require.Equal(t, Unknown, came)
				case out[one] || now >= end:
					require.Equal(t, Ended, came)
				default:
					require.Contains(t, []Renewal{Renewed, NeedsCheckpoint}, came)
					ends[one] = now + seconds(ttl[one])
				}
			case n < 9:
				for one := range out {
					if rng.IntN(4) == 0 {
						k.Retry(one, now)
					} else {
						k.Apply(gone(one), now)
						delete(ends, one)
					}
					delete(out, one)
				}
			}
			for _, one := range k.Look(now, noKeys).Revoke {
				require.False(t, out[one])
				require.GreaterOrEqual(t, now, ends[one])
				out[one] = true
			}
			require.LessOrEqual(t, len(out), 3)
			require.Equal(t, len(ends), k.Len())
		}
		// In the end all expire.
		for now := 20 * time.Minute; len(ends) > 0; now += time.Second {
			due := k.Look(now, noKeys)
			for one := range out {
				due.Revoke = append(due.Revoke, one)
			}
			clear(out)
			k.Apply(gone(due.Revoke...), now)
			for _, one := range due.Revoke {
				delete(ends, one)
			}
			require.Less(t, now, 40*time.Minute)
		}
	}
}

func TestRenewal_ConfirmsLeadershipAfterATransferHasBegun(t *testing.T) {
	k := promoted(Pace{Extension: time.Second}, Lease{1, 60, 0})
	k.DoubtLeader(0)
	k.Ticked(time.Millisecond)
	_, came, _ := k.Renew(1, time.Millisecond)
	require.Equal(t, LeadershipUnconfirmed, came, "the member ticks until it steps down")
	k.ConfirmLeader(time.Millisecond)
	_, came, _ = k.Renew(1, time.Millisecond)
	require.Equal(t, Renewed, came)
}

func TestRenewal_ConfirmsLeadershipWhileTheTargetOfATransferMayWin(t *testing.T) {
	k := promoted(Pace{Extension: time.Second}, Lease{1, 60, 0})
	k.DoubtLeader(0)
	k.MissedTicks(0) // must not shorten the doubt
	for now := time.Duration(0); now < time.Hour; now += 30 * time.Second {
		k.ConfirmLeader(now)
		k.Ticked(now + time.Second)
		_, came, _ := k.Renew(1, now+time.Second+1)
		require.Equal(t, LeadershipUnconfirmed, came, "confirmed after %v", now)
	}
}

func TestRenewal_ConfirmsLeadershipAfterMissedTicks(t *testing.T) {
	const ms = time.Millisecond
	k := promoted(Pace{Extension: time.Second}, Lease{1, 60, 0})
	tickAndRenew := func(now time.Duration) Renewal {
		k.Ticked(now)
		_, came, _ := k.Renew(1, now)
		return came
	}
	require.Equal(t, Renewed, tickAndRenew(800*ms))
	require.Equal(t, Renewed, tickAndRenew(1600*ms))
	k.MissedTicks(1700 * ms)
	require.Equal(t, LeadershipUnconfirmed, tickAndRenew(1800*ms))

	k.MissedTicks(2000 * ms)
	k.ConfirmLeader(1800 * ms) // the barrier began before the last ticks were missed
	require.Equal(t, Renewed, tickAndRenew(2100*ms), "a slow member still renews")
	require.Equal(t, LeadershipUnconfirmed, tickAndRenew(2900*ms))

	k.ConfirmLeader(2900 * ms)
	require.Equal(t, Renewed, tickAndRenew(3700*ms))
	require.Equal(t, Renewed, tickAndRenew(4500*ms), "ticks count again")
}

func TestRenewal_KeepsItsLeaseUntilTheLeadershipIsConfirmed(t *testing.T) {
	k := promoted(Pace{Extension: time.Second}, Lease{1, 5, 0})
	_, came, _ := k.Renew(1, 4*time.Second)
	require.Equal(t, LeadershipUnconfirmed, came)
	require.Empty(t, k.Look(8*time.Second, func(int64) int { return 0 }).Revoke)
}

// The renewal of an ended lease waits for its revocation.
func TestRenew_MakesAnEndedLeaseTheNextToBeRevoked(t *testing.T) {
	k := promoted(Pace{Revokes: 1}, Lease{1, 2, 0}, Lease{2, 3, 0}, Lease{3, 4, 0})
	renewAndLook := func() []int64 {
		_, outcome, _ := k.Renew(3, time.Minute)
		require.Equal(t, Ended, outcome)
		return k.Look(time.Minute, noKeys).Revoke
	}
	require.Equal(t, []int64{3}, renewAndLook())
	require.Empty(t, renewAndLook(), "it is being revoked")
	k.Retry(3, time.Minute)
	require.Equal(t, []int64{1}, renewAndLook(), "the pause before a retry stays")
}

// With a slow disk, a renewal arrives while a checkpoint of its lease is being committed.
func TestRenewal_NeedsOneCheckpointBehindAPendingOne(t *testing.T) {
	const now = 2 * time.Second
	low, full := Change{Lease{1, 5, 3}, Checkpointed}, Change{Lease{1, 5, 0}, Checkpointed}
	for want, log := range map[Renewal][]Change{Renewed: {low, full}, NeedsCheckpoint: {low, full, low}} {
		k := promoted(Pace{}, full.Lease)
		require.Equal(t, []Lease{low.Lease}, k.Look(now, noKeys).Checkpoint)
		k.ConfirmLeader(now)
		_, came, mark := k.Renew(1, now)
		require.Equal(t, NeedsCheckpoint, came)
		k.Apply(log, now)
		_, came, _ = k.CheckpointApplied(1, mark, now)
		require.Equal(t, want, came)
	}
}

// An applied checkpoint with the full TTL is not enough, because a lower one may be pending behind it.
func TestRenewal_NeedsItsOwnCheckpointAfterALowerOne(t *testing.T) {
	k := promoted(Pace{}, Lease{1, 5, 0})
	for _, remaining := range []int64{3, 0} {
		k.Apply([]Change{{Lease{1, 5, remaining}, Checkpointed}}, 0)
		_, came, _ := k.Renew(1, 0)
		require.Equal(t, NeedsCheckpoint, came)
	}
}

// A renewal keeps the extension that a lease has got from a new leader.
func TestRenewal_NeverShortensALease(t *testing.T) {
	k := promoted(Pace{Extension: time.Second}, Lease{1, 10, 0})
	k.Renew(1, 0)
	left, _ := k.Left(1, 0)
	require.Equal(t, 11*time.Second, left)
}

// A client that fails after a renewal must not keep its lock until the end of the spread.
func TestRenewal_EndsTheDelayOfASpreadLease(t *testing.T) {
	const last = 20 * spread
	var all []Lease
	for id := range int64(last) {
		all = append(all, Lease{id + 1, 10, 0})
	}
	for renewed, end := range map[time.Duration]time.Duration{0: 11 * time.Second, 3 * time.Second: 13 * time.Second} {
		k := promoted(Pace{Extension: time.Second, Revokes: last, Looks: 2 * last}, all...)
		k.ConfirmLeader(renewed)
		_, outcome, _ := k.Renew(last, renewed)
		require.Equal(t, Renewed, outcome)
		left, _ := k.Left(last, renewed)
		require.Equal(t, end-renewed, left)
		revokes := func(now time.Duration) (found bool) {
			for due := (Due{More: true}); due.More; {
				due = k.Look(now, noKeys)
				found = found || slices.Contains(due.Revoke, last)
			}
			return found
		}
		require.False(t, revokes(end-1))
		require.True(t, revokes(end))
	}
}

func TestRenewal_CancelsALateCheckpointOfASpreadLease(t *testing.T) {
	const last, renewed, end = 20 * spread, 3 * time.Second, 13 * time.Second
	var all []Lease
	for id := range int64(last) {
		all = append(all, Lease{id + 1, 10, 0})
	}
	k := promoted(Pace{Extension: time.Second, Revokes: last, Looks: 4 * last, Checkpoints: spread}, all...)
	look := func(now time.Duration) (revoked []int64) {
		for due := (Due{More: true}); due.More; {
			due = k.Look(now, noKeys)
			revoked = append(revoked, due.Revoke...)
		}
		return revoked
	}
	look(renewed)
	k.ConfirmLeader(renewed)
	var late []int64
	for id, l := range k.held {
		if l.slotted && l.at > end {
			late = append(late, id)
			_, outcome, _ := k.Renew(id, renewed)
			require.Equal(t, Renewed, outcome)
		}
	}
	require.NotEmpty(t, late)
	slices.Sort(late)
	require.Contains(t, look(end), late[0])
}

func TestRenewal_KeepsTheExtensionOfAReset(t *testing.T) {
	k := promoted(Pace{Extension: time.Second}, Lease{1, 10, 5})
	k.Reset(2 * time.Second)
	k.Renew(1, 2*time.Second)
	left, _ := k.Left(1, 2*time.Second)
	require.Equal(t, 11*time.Second, left)
}

func TestReset_RevivesNoEndedLease(t *testing.T) {
	k := promoted(Pace{}, Lease{1, 10, 2}, Lease{2, 10, 3}, Lease{3, 10, 0})
	require.Equal(t, []Lease{{2, 10, 0}}, k.Reset(2*time.Second))
	require.Equal(t, []int64{1}, k.Look(2*time.Second, noKeys).Revoke)
}
