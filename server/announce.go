package server

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"etcd.alt/api/errs"
)

// announceInterval is the time between two checks of this member's published name and client URLs.
const announceInterval = 4 * time.Second

// announce publishes the name and the client URLs of this member, unless its view already has them.
func (m *Member) announce(ctx context.Context) error {
	return m.service.Announce(ctx, m.config.Name, urlStrings(m.config.AdvertiseClientURLs))
}

// routineAnnounce repeats announce until the member stops. A previous run with other flags may have proposed its URLs
// just before a crash, and that entry may be applied after the start.
func (m *Member) routineAnnounce() {
	ctx, cancel := m.untilStop()
	defer cancel()
	for {
		select {
		case <-time.After(announceInterval):
		case <-ctx.Done():
			return
		}
		if err := m.announce(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, errs.Stopped) {
			m.logger.Warn("failed to publish local member to cluster through raft", zap.Error(err))
		}
	}
}
