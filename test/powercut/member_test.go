package powercut

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// The other tests prove nothing if a cut keeps data that was not synced.
func TestCut_LosesDataWithoutSync(t *testing.T) {
	onSite(t, func(s *site) {
		f, err := os.Create(s.path("file"))
		require.NoError(s.t, err)
		_, err = f.WriteString("synced")
		require.NoError(s.t, errors.Join(err, f.Sync()))
		_, err = f.WriteString(", and more")
		require.NoError(s.t, errors.Join(err, f.Close()))
		s.cutPower()
		text, err := os.ReadFile(f.Name())
		require.NoError(s.t, err)
		require.Equal(s.t, "synced", string(text))
	})
}

func TestMember_KeepsAcknowledgedWrites(t *testing.T) {
	onSite(t, func(s *site) {
		var l ledger
		m := s.member("data")
		m.Start()
		for range s.rounds {
			l.load(s, m, func() {
				time.Sleep(rand.N(2 * time.Second))
				s.cutPower(m)
			})
			m.Launch() // the next cut interrupts the recovery
			time.Sleep(rand.N(200 * time.Millisecond))
			s.cutPower(m)
			m.Start()
			l.verify(s, m)
		}
		m.Stop()
		s.t.Logf("%d acknowledged puts, none lost", l.puts())
	})
}

func TestMember_StartsAfterAnInterruptedFirstStart(t *testing.T) {
	onSite(t, func(s *site) {
		took := time.Second
		for round := range s.rounds {
			url := "https://" + member.FreeAddress(s.t)
			m := s.member(fmt.Sprintf("%d/data", round), "--wal-dir", s.path(fmt.Sprintf("log-%d/wal", round)),
				"--peer-auto-tls", "--listen-peer-urls", url, "--initial-advertise-peer-urls", url, "--initial-cluster", "default="+url)
			m.Launch()
			time.Sleep(rand.N(took))
			s.cutPower(m)
			began := time.Now()
			m.Start()
			took = time.Since(began)
			var l ledger
			l.load(s, m, func() { s.cutPower(m) })
			m.Start()
			l.verify(s, m)
			m.Stop()
		}
	})
}

// In each round one member starts late. The cut may interrupt its snapshot.
func TestCluster_KeepsAcknowledgedWrites(t *testing.T) {
	onSite(t, func(s *site) {
		var l ledger
		members := s.cluster("--snapshot-count", "100", "--snapshot-catchup-entries", "50", "--heartbeat-interval", "50", "--election-timeout", "500")
		for round := range s.rounds {
			first, second, late := members[round%3], members[(round+1)%3], members[(round+2)%3]
			second.Launch()
			first.Start()
			l.verify(s, first)
			l.load(s, first, func() {
				time.Sleep(time.Second)
				late.Launch()
				time.Sleep(rand.N(2 * time.Second))
				s.cutPower(members...)
			})
		}
		members[1].Launch()
		members[2].Launch()
		members[0].Start()
		snapshots := 0
		for _, m := range members {
			l.verify(s, m)
			snapshots += strings.Count(m.Log(), "installed snapshot")
		}
		for _, m := range members {
			m.Stop()
		}
		s.t.Logf("%d acknowledged puts, none lost; %d snapshots installed", l.puts(), snapshots)
	})
}
