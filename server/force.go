package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"etcd.alt/internal/member"
	"etcd.alt/internal/peer"
)

// forceNewCluster removes all other members if --force-new-cluster is set. It records the flag for the next start.
func (m *Member) forceNewCluster(ctx context.Context) error {
	if m.config.ForceNewCluster {
		if err := m.refuseForgottenForce(ctx); err != nil {
			return err
		}
		gone, err := m.state.ForceNewCluster()
		if err != nil {
			return err
		}
		m.logger.Warn("--force-new-cluster is set: remove it before members are added")
		for _, one := range gone {
			m.forcedOut = append(m.forcedOut, one.ID)
			m.logger.Warn("--force-new-cluster: a member was removed; it must not come back with its data",
				zap.String("member-id", hex(one.ID)), zap.String("name", one.Name), zap.Strings("peer-urls", one.PeerURLs))
		}
	}
	if err := m.state.Data.SetForced(m.config.ForceNewCluster || m.processForced); err != nil { // a full disk must not prevent the start
		m.logger.Warn("failed to record whether --force-new-cluster is set", zap.Error(err))
	}
	return nil
}

// refuseForgottenForce returns an error if the last start had the flag, too, and the members that were added since then
// run as a majority. They may have acknowledged writes that this member lacks.
func (m *Member) refuseForgottenForce(ctx context.Context) error {
	if forced, err := m.state.Data.WasForced(); err != nil || !forced {
		return err
	}
	members, _, err := m.state.LoggedMembers()
	if err != nil {
		return err
	}
	all := voters(members, m.state.Data.Identity.MemberID)
	running, err := m.countRunning(ctx, all)
	if err == nil && 2*running > len(all) {
		return errors.New("the last start had this flag, too, and a majority of the cluster runs without this member: remove the flag; to remove these members and lose their newest writes, stop them first")
	}
	return err
}

// countRunning returns the number of other members that answer, and still list this one.
func (m *Member) countRunning(ctx context.Context, members []member.Member) (int, error) {
	client, err := m.bootstrapClient(0)
	if err != nil {
		return 0, fmt.Errorf("ask the other members: %w", err)
	}
	defer client.Close()
	limited, cancel := context.WithTimeout(ctx, newTimeout)
	defer cancel()
	id, answered := m.state.Data.Identity, map[string]bool{}
	_ = askOthers(limited, client, members, member.Member{ID: id.MemberID}, func(s said) (time.Duration, error) { // only this function could fail
		answered[s.url] = s.cluster == id.ClusterID && slices.ContainsFunc(s.members, func(p peer.Member) bool { return p.ID == id.MemberID })
		return 0, nil
	})
	running := 0
	for _, one := range members {
		if slices.ContainsFunc(one.PeerURLs, func(url string) bool { return answered[url] }) {
			running++
		}
	}
	return running, ctx.Err()
}
