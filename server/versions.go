package server

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/version"
	"etcd.alt/internal/member"
)

// versionInterval is the time between two checks of the members' versions by the leader.
const versionInterval = 4 * time.Second

// routineVersion keeps the cluster's version up to date while this member leads.
func (m *Member) routineVersion() {
	ctx, cancel := m.untilStop()
	defer cancel()
	for {
		m.decideVersion(ctx)
		pause := versionInterval
		if m.service.ClusterVersion() == "" {
			pause = versionPause // members cannot join before there is a version
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// decideVersion, on the leader, sets the cluster version to the lowest version of any member. An existing
// version changes only if all members have answered, and is lowered only to the target of a downgrade. A
// downgrade ends when all members run its target, so only a leader of that version ends it.
func (m *Member) decideVersion(ctx context.Context) {
	if !m.service.Leads() {
		return
	}
	members := m.state.View().Members
	decided, known := version.Parse(members.Version)
	lowest, all := m.lowestVersion(ctx)
	switch {
	case !all && known:
		return
	case !all:
		lowest = oldest // until all members can be asked
	case known && members.Downgrade != "":
		target, _ := version.Parse(members.Downgrade)
		if !target.Less(decided) {
			return
		}
		lowest = target
	case known && !decided.Less(lowest):
		return
	}
	// The answers of the members may have taken seconds. Another leader, or an operator, may have decided meanwhile.
	now, err := m.service.CurrentMembers(ctx)
	if err != nil || now.Version != members.Version || now.Downgrade != members.Downgrade {
		return
	}
	if !slices.EqualFunc(now.Members, members.Members, func(a, b member.Member) bool { return a.ID == b.ID }) {
		return // a new member may have a lower version
	}
	if err := m.service.SetClusterVersion(ctx, lowest); err != nil {
		m.logger.Warn("failed to update cluster version", zap.Stringer("version", lowest), zap.Error(err))
		return
	}
	m.logger.Info("cluster version updated", zap.Stringer("version", lowest), zap.String("before", members.Version))
}

// oldest is the version of a new cluster until all members have answered.
var oldest = version.Number{Major: 3}

// lowestVersion returns the lowest version of the members. all reports whether each has answered.
func (m *Member) lowestVersion(ctx context.Context) (lowest version.Number, all bool) {
	lowest, _ = version.Parse(version.Server)
	for _, one := range m.state.View().Members.Members {
		if one.ID == m.state.Data.Identity.MemberID {
			continue
		}
		v, ok := m.peers.versionOf(ctx, one)
		if !ok {
			return lowest, false
		}
		if v.Less(lowest) {
			lowest = v
		}
	}
	return lowest, true
}
