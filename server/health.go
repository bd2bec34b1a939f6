package server

import (
	"context"
	"errors"
	"sync/atomic"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/service"
)

// health answers the health checks of the metrics ports. These ports open early in startup. Without
// a quorum, that may be long before clients are served. So a monitor can distinguish a member that
// waits from one that hangs.
type health struct {
	service atomic.Pointer[service.Service] // nil while the data is being opened
	serving atomic.Bool                     // clients are served
}

// Errors of a member that is starting.
var (
	errNotOpen    = errors.New("the data is not open yet")
	errNotServing = errors.New("clients are not served yet")
)

// HasLeader implements web.Member.
func (h *health) HasLeader() bool {
	s := h.service.Load()
	return s != nil && s.HasLeader()
}

// Alarmed implements web.Member.
func (h *health) Alarmed(t etcdserverpb.AlarmType) bool {
	s := h.service.Load()
	return s != nil && s.Alarmed(t)
}

// Learner implements web.Member.
func (h *health) Learner() bool {
	s := h.service.Load()
	return s != nil && s.Learner()
}

// ClusterVersion implements web.Member.
func (h *health) ClusterVersion() string {
	if s := h.service.Load(); s != nil {
		return s.ClusterVersion()
	}
	return ""
}

// SerializableRead implements web.Member.
func (h *health) SerializableRead() error {
	if s := h.service.Load(); s != nil {
		return s.SerializableRead()
	}
	return errNotOpen
}

// LinearizableRead implements web.Member. It fails immediately while no clients are served.
func (h *health) LinearizableRead(ctx context.Context) error {
	if !h.serving.Load() {
		return errNotServing
	}
	return h.service.Load().LinearizableRead(ctx)
}
