package server

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/internal/member"
)

func TestChronicle_NamesEachChange(t *testing.T) {
	core, lines := observer.New(zapcore.InfoLevel)
	c := newChronicle(zap.New(core), 0xc, 0xa)
	said := func() (all []string) {
		for _, l := range lines.TakeAll() {
			text := l.Message
			if id, ok := l.ContextMap()["peer-id"]; ok {
				text += " " + id.(string)
			}
			all = append(all, text)
		}
		return all
	}
	a, b := member.Member{ID: 0xa, PeerURLs: []string{"http://a:1"}}, member.Member{ID: 0xb, PeerURLs: []string{"http://b:1"}, Learner: true}
	c.note(&member.View{Members: []member.Member{a}})
	require.Equal(t, []string{"recovered/added member from store a"}, said())
	c.note(&member.View{Members: []member.Member{a, b}})
	require.Equal(t, []string{"added member b"}, said())
	b.Learner = false
	c.note(&member.View{Members: []member.Member{a, b}})
	require.Equal(t, []string{"promoted member b"}, said())
	b.PeerURLs = []string{"http://b:2"}
	c.note(&member.View{Members: []member.Member{a, b}})
	require.Equal(t, []string{"updated member b"}, said())
	b.Name = "b"
	c.note(&member.View{Members: []member.Member{a, b}})
	require.Empty(t, said())
	c.note(&member.View{Members: []member.Member{b}, Removed: []uint64{0xa, 0xd}})
	require.Equal(t, []string{"removed member a", removedText, "removed member d"}, said())

	for _, s := range []struct {
		leader, term uint64
		want         []string
	}{
		{0, 1, nil},
		{0xa, 2, []string{"raft.node: a elected leader a at term 2", "a became leader at term 2"}},
		{0xa, 2, nil},
		{0xb, 3, []string{"raft.node: a changed leader from a to b at term 3"}},
		{0, 4, []string{"raft.node: a lost leader b at term 4"}},
		{0, 5, nil},
		{0xb, 6, []string{"raft.node: a elected leader b at term 6"}},
		{0xb, 7, []string{"raft.node: a elected leader b at term 7"}},
	} {
		c.lead(s.leader, s.term)
		require.Equal(t, s.want, said())
	}
	for range 3 * maxChanges {
		c.note(&member.View{})
		c.note(&member.View{Members: []member.Member{a}})
	}
	require.LessOrEqual(t, len(said()), 3*3*maxChanges, "three kinds of lines, in no more than three seconds")
}

func TestConfig_DialsFromTheAdvertisedAddress(t *testing.T) {
	for urls, want := range map[string]string{
		"http://10.0.0.1:2380": "10.0.0.1",
		"http://m1.example:2380,http://localhost:1,http://10.0.0.2:2380":   "10.0.0.2",
		"http://127.0.0.1:1,http://[::1]:1,http://0.0.0.0:1,http://[::]:1": "",
		"https://[fd00::1]:2380":                                   "fd00::1",
		"http://127.0.0.3:1,http://10.0.0.1:2380":                  "10.0.0.1",
		"http://127.0.0.3:1,http://127.0.0.4:1":                    "127.0.0.3",
		"http://127.0.0.3:1,http://m1.example:1,http://[::1]:2380": "",
	} {
		c := testConfig(t)
		c.InitialAdvertisePeerURLs = mustURLs(urls)
		require.False(t, c.dialFrom().IsValid(), "the gate is off")
		c.SetMemberLocalAddr = true
		if want == "" {
			require.False(t, c.dialFrom().IsValid(), urls)
		} else {
			require.Equal(t, netip.MustParseAddr(want), c.dialFrom())
		}
	}
}
