package service

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/machine"
)

// replicated describes a request that goes into the log as the client has sent it.
type replicated struct {
	field protowire.Number // its field number in InternalRaftRequest
	kind  machine.Kind     // for metrics
	// message returns an empty request. It is set only for the requests that administer serves.
	message func() authRequest
}

// authRequest is a request that changes users or roles.
type authRequest interface {
	proto.Message
	UnmarshalVT([]byte) error
}

// The requests that are proposed as clients have sent them, except that leaseGrant fills in a
// missing ID. Other requests are built by their handlers.
var (
	requestPut         = &replicated{4, machine.Put, nil}
	requestDeleteRange = &replicated{5, machine.DeleteRange, nil}
	requestTxn         = &replicated{6, machine.Txn, nil}
	requestCompaction  = &replicated{7, machine.Compaction, nil}
	requestLeaseGrant  = &replicated{8, machine.LeaseGrant, nil}
	requestLeaseRevoke = &replicated{9, machine.LeaseRevoke, nil}
	requestAlarm       = &replicated{10, machine.Alarm, nil}

	requestAuthEnable               = &replicated{1000, machine.AuthEnable, func() authRequest { return &etcdserverpb.AuthEnableRequest{} }}
	requestAuthDisable              = &replicated{1011, machine.AuthDisable, func() authRequest { return &etcdserverpb.AuthDisableRequest{} }}
	requestAuthUserDelete           = &replicated{1101, machine.AuthUserDelete, func() authRequest { return &etcdserverpb.AuthUserDeleteRequest{} }}
	requestAuthUserGrantRole        = &replicated{1104, machine.AuthUserGrantRole, func() authRequest { return &etcdserverpb.AuthUserGrantRoleRequest{} }}
	requestAuthUserRevokeRole       = &replicated{1105, machine.AuthUserRevokeRole, func() authRequest { return &etcdserverpb.AuthUserRevokeRoleRequest{} }}
	requestAuthRoleAdd              = &replicated{1200, machine.AuthRoleAdd, func() authRequest { return &etcdserverpb.AuthRoleAddRequest{} }}
	requestAuthRoleDelete           = &replicated{1201, machine.AuthRoleDelete, func() authRequest { return &etcdserverpb.AuthRoleDeleteRequest{} }}
	requestAuthRoleGrantPermission  = &replicated{1203, machine.AuthRoleGrantPermission, func() authRequest { return &etcdserverpb.AuthRoleGrantPermissionRequest{} }}
	requestAuthRoleRevokePermission = &replicated{1204, machine.AuthRoleRevokePermission, func() authRequest { return &etcdserverpb.AuthRoleRevokePermissionRequest{} }}
)
