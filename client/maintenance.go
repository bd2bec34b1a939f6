package client

import (
	"context"

	"etcd.alt/api/etcdserverpb"
)

// Responses of maintenance calls. Package etcdserverpb describes their fields.
type (
	AlarmMember        = etcdserverpb.AlarmMember
	AlarmResponse      = etcdserverpb.AlarmResponse
	AlarmType          = etcdserverpb.AlarmType
	StatusResponse     = etcdserverpb.StatusResponse
	HashKVResponse     = etcdserverpb.HashKVResponse
	DefragmentResponse = etcdserverpb.DefragmentResponse
	MoveLeaderResponse = etcdserverpb.MoveLeaderResponse
	DowngradeResponse  = etcdserverpb.DowngradeResponse
)

// The kinds of alarms.
const (
	AlarmNone    = etcdserverpb.AlarmType_NONE
	AlarmNoSpace = etcdserverpb.AlarmType_NOSPACE
	AlarmCorrupt = etcdserverpb.AlarmType_CORRUPT
)

// AlarmList returns the active alarms of all members.
func (c *Client) AlarmList(ctx context.Context) (*AlarmResponse, error) {
	return call[AlarmResponse](ctx, c, methodAlarmList, &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_GET})
}

// AlarmDisarm ends one alarm from AlarmList. If the alarm is not active, the response has none, and
// the error is nil.
func (c *Client) AlarmDisarm(ctx context.Context, alarm *AlarmMember) (*AlarmResponse, error) {
	req := &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_DEACTIVATE, MemberID: alarm.MemberID, Alarm: alarm.Alarm}
	return call[AlarmResponse](ctx, c, methodAlarmDisarm, req)
}

// Status returns the state of the member at an endpoint, which need not be one
// of the Client's.
func (c *Client) Status(ctx context.Context, endpoint string) (*StatusResponse, error) {
	return callAt[StatusResponse](ctx, c, endpoint, methodStatus, &etcdserverpb.StatusRequest{})
}

// HashKV returns the hash of all keys of the member at an endpoint, up to rev; 0 stands for the
// current revision. Members with the same compaction revision have the same hash for a given rev.
func (c *Client) HashKV(ctx context.Context, endpoint string, rev int64) (*HashKVResponse, error) {
	return callAt[HashKVResponse](ctx, c, endpoint, methodHashKV, &etcdserverpb.HashKVRequest{Revision: rev})
}

// Defragment returns unused disk space of the member at an endpoint to the file system.
func (c *Client) Defragment(ctx context.Context, endpoint string) (*DefragmentResponse, error) {
	return callAt[DefragmentResponse](ctx, c, endpoint, methodDefragment, &etcdserverpb.DefragmentRequest{})
}

// MoveLeader transfers the leadership to a member. The leader must be the only endpoint of the
// client. Other members return errs.NotLeader.
func (c *Client) MoveLeader(ctx context.Context, to uint64) (*MoveLeaderResponse, error) {
	return call[MoveLeaderResponse](ctx, c, methodMoveLeader, &etcdserverpb.MoveLeaderRequest{TargetID: to})
}

// DowngradeValidate checks whether the cluster can be downgraded to a version, such as "3.6". The
// version must be one minor version below the cluster's.
func (c *Client) DowngradeValidate(ctx context.Context, version string) (*DowngradeResponse, error) {
	req := &etcdserverpb.DowngradeRequest{Action: etcdserverpb.DowngradeRequest_VALIDATE, Version: version}
	return call[DowngradeResponse](ctx, c, methodDowngradeValidate, req)
}

// DowngradeEnable prepares the cluster for members of an earlier version.
func (c *Client) DowngradeEnable(ctx context.Context, version string) (*DowngradeResponse, error) {
	req := &etcdserverpb.DowngradeRequest{Action: etcdserverpb.DowngradeRequest_ENABLE, Version: version}
	return call[DowngradeResponse](ctx, c, methodDowngrade, req)
}

// DowngradeCancel ends a downgrade. If there is none, the error is nil.
func (c *Client) DowngradeCancel(ctx context.Context) (*DowngradeResponse, error) {
	req := &etcdserverpb.DowngradeRequest{Action: etcdserverpb.DowngradeRequest_CANCEL}
	return call[DowngradeResponse](ctx, c, methodDowngrade, req)
}
