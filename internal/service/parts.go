package service

import (
	"context"

	"google.golang.org/grpc/codes"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/lessor"
)

// Ended writes the audit record of a call. It is for rpc.Options.Ended.
func (s *Service) Ended(path string, mark any, code codes.Code) { s.access.Ended(path, mark, code) }

// RenewHere renews a lease if this member leads; see lessor.Lessor.
func (s *Service) RenewHere(ctx context.Context, id int64) (int64, error) {
	return s.lessor.RenewHere(ctx, id)
}

// RenewBatchHere renews several leases if this member leads; see lessor.Lessor.
func (s *Service) RenewBatchHere(ctx context.Context, ids []int64) ([]int64, error) {
	return s.lessor.RenewBatchHere(ctx, ids)
}

// TimeToLiveHere returns the remaining TTL of a lease if this member leads; see lessor.Lessor.
func (s *Service) TimeToLiveHere(ctx context.Context, id int64, keys bool) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
	return s.lessor.TimeToLiveHere(ctx, id, keys)
}

// LeaseCounts returns the lease counters.
func (s *Service) LeaseCounts() lessor.Counts { return s.c.Leases.Counts() }
