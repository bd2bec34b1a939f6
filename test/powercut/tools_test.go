package powercut

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// backup fills a member and saves its snapshot. It returns the path of the file.
func (s *site) backup(l *ledger) string {
	m := s.member("old")
	m.Start()
	l.fill(s, m)
	file := s.path("backup.db")
	s.run("etcdctl", "--endpoints", m.Address(), "snapshot", "save", file)
	s.cutPower(m)
	return file
}

// A restore that has succeeded has all data. After an interrupted one, a member must not serve a part of the data.
func TestRestore_IsCompleteOrRefused(t *testing.T) {
	onSite(t, func(s *site) {
		var l ledger
		file := s.backup(&l)
		restore := func(name string) []string { return []string{"snapshot", "restore", file, "--data-dir", s.path(name)} }
		took := s.run("etcdutl", restore("new/folders/data")...)
		s.cutPower()
		m := s.member("new/folders/data")
		m.Start()
		l.verify(s, m)
		m.Stop()

		for round := range s.rounds {
			name := fmt.Sprint(round)
			succeeded := s.cutPowerDuring(s.command("etcdutl", restore(name)...), took)
			if !succeeded && !s.has(name+"/member/restoring") && !s.has(name+"/member/store-1") {
				continue // the cut came before the restore had written anything
			}
			m := s.member(name)
			m.Launch()
			select {
			case <-m.Exited():
				require.False(s.t, succeeded, "the member's log:\n%s", m.Log())
				require.Contains(s.t, m.Log(), "a restore into it was cut short")
			case <-time.After(2 * time.Second):
				l.verify(s, m)
				m.Stop()
			}
		}
	})
}

// The data goes from Debian's etcd to this program and back. Each conversion is interrupted once.
func TestConversion_KeepsTheData(t *testing.T) {
	onSite(t, func(s *site) {
		upstream, err := exec.LookPath("etcd")
		if err != nil {
			s.t.Skip("Debian's etcd is not installed")
		}
		var l ledger
		m := s.member("data")
		there, back := time.Second, time.Second
		for range s.rounds {
			m.Use(upstream)
			m.Start()
			l.verify(s, m)
			l.fill(s, m)
			m.Terminate()

			m.Use(filepath.Join(s.bin, "etcd"))
			m.Launch()
			time.Sleep(rand.N(there))
			s.cutPower(m)
			began := time.Now()
			m.Start()
			there = max(there/2, time.Since(began))
			l.verify(s, m)
			l.load(s, m, func() { time.Sleep(100 * time.Millisecond) })
			m.Stop()
			m.Start()
			l.verify(s, m)
			m.Stop()

			migrate := []string{"migrate", "--data-dir", s.path("data"), "--to-upstream", "--target-version", "3.4"}
			if !s.cutPowerDuring(s.command("etcdutl", migrate...), back) {
				back = max(back/2, s.run("etcdutl", migrate...))
				s.cutPower()
			}
		}
		m.Use(upstream)
		m.Start()
		l.verify(s, m)
		m.Terminate()
	})
}
