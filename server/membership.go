package server

import (
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd.alt/internal/member"
)

// chronicle logs the changes of the membership and of the leader. It belongs to one
// goroutine.
type chronicle struct {
	logger  *zap.Logger
	self    uint64
	members *member.View // as last logged; nil before the first call of note
	leader  uint64
	term    uint64
}

const (
	// leaderLook is the polling interval for the leader. At most one change of the leader is
	// logged in each interval.
	leaderLook = 100 * time.Millisecond
	// maxChanges bounds the log lines about the membership, per second and message.
	maxChanges = 20
)

func newChronicle(logger *zap.Logger, cluster, self uint64) *chronicle {
	logger = logger.WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(c, time.Second, maxChanges, 0)
	}))
	return &chronicle{logger: logger.With(hexID("cluster-id", cluster), hexID("member-id", self)), self: self}
}

func hexID(key string, id uint64) zap.Field { return zap.String(key, fmt.Sprintf("%x", id)) }

// note logs how the membership has changed since the previous call. The first call logs all members.
func (c *chronicle) note(now *member.View) {
	before := c.members
	c.members = now
	if before == nil {
		for _, one := range now.Members {
			c.log("recovered/added member from store", one)
		}
		return
	}
	for _, one := range before.Members {
		if _, ok := now.Get(one.ID); !ok {
			c.removed(one)
		}
	}
	for _, id := range now.Removed {
		if _, ok := before.Get(id); !ok && !before.IsRemoved(id) {
			c.removed(member.Member{ID: id}) // it was added and removed since the last call
		}
	}
	for _, one := range now.Members {
		old, ok := before.Get(one.ID)
		switch {
		case !ok:
			c.log("added member", one)
		case old.Learner && !one.Learner:
			c.log("promoted member", one)
		case !slices.Equal(old.PeerURLs, one.PeerURLs):
			c.log("updated member", one)
		}
	}
}

func (c *chronicle) removed(one member.Member) {
	c.log("removed member", one)
	if one.ID == c.self {
		c.logger.Warn(removedText)
	}
}

// removedText is upstream's sentence for the end of a removed member.
const removedText = "the member has been permanently removed from the cluster"

func (c *chronicle) log(what string, one member.Member) {
	c.logger.Info(what, hexID("peer-id", one.ID), zap.String("name", one.Name), zap.Strings("peer-urls", one.PeerURLs), zap.Bool("learner", one.Learner))
}

// lead logs a change of the leader in the words of upstream's raft.
func (c *chronicle) lead(leader, term uint64) {
	before := c.leader
	if leader == before && (leader == 0 || term == c.term) {
		return
	}
	c.leader, c.term = leader, term
	text := fmt.Sprintf("raft.node: %x elected leader %x at term %d", c.self, leader, term)
	switch {
	case leader == 0:
		text = fmt.Sprintf("raft.node: %x lost leader %x at term %d", c.self, before, term)
	case before != 0 && before != leader:
		text = fmt.Sprintf("raft.node: %x changed leader from %x to %x at term %d", c.self, before, leader, term)
	}
	c.logger.Info(text)
	if leader == c.self {
		c.logger.Info(fmt.Sprintf("%x became leader at term %d", c.self, term))
	}
}
