// Package methods has one row for each RPC: the access that it requires, and its paths in the
// JSON gateway. An RPC without a row is denied.
package methods

// Method is a row of Table.
type Method struct {
	Access Access
	// Learner means that a learner answers the RPC. On a learner, Range still refuses linearizable reads.
	Learner bool
	// Stalled means that the RPC still works on a member that is stalled by its disk, as long as the member follows changes of the leader.
	Stalled bool
	// HTTP has the paths of the JSON gateway. Each is a POST with the whole request as its
	// body. Without a path the RPC is available over gRPC only.
	HTTP []string
}

// Access is the access that a method requires, before its request is decoded.
type Access int

const (
	// DenyAll denies all calls. It is the zero value, so a method without an entry is denied.
	DenyAll Access = iota
	// Open requires nothing.
	Open
	// OptionalToken requires no token, but refuses an invalid one.
	OptionalToken
	// KnownUser requires a known user.
	KnownUser
	// Root requires the role root. The check uses the state of this member. If it fails, it is repeated after a
	// barrier, and only then is the call denied.
	Root
	// RootLinearizable also requires the role root. It is for changes of the cluster, its users and its roles. When
	// such a change is applied, members check at most the role of the named user, not the credentials. So the check
	// runs after a barrier: this member has then applied every revocation of a permission and every password change
	// that preceded the call.
	RootLinearizable
	// PerKey requires a known user. The method then checks the keys or names in the request, in
	// the view from which it answers.
	PerKey
	// PerMessage has no check when the call begins. The method checks each message itself.
	PerMessage
)

// Table has the methods by path. For PerKey and PerMessage, a comment lists the required permissions. machine.Rights
// checks those for keys, and auth.View those for users and roles.
var Table = map[string]Method{
	"/etcdserverpb.KV/Range":       {Access: PerKey, Learner: true, HTTP: []string{"/v3/kv/range"}}, // read permission for the range
	"/etcdserverpb.KV/RangeStream": {Access: PerKey},                                                // read permission for the range
	"/etcdserverpb.KV/Put":         {Access: PerKey, HTTP: []string{"/v3/kv/put"}},                  // write permission for the key and all keys of its lease; with prev_kv also read permission
	"/etcdserverpb.KV/DeleteRange": {Access: PerKey, HTTP: []string{"/v3/kv/deleterange"}},          // write permission for the range; with prev_kv also read permission
	"/etcdserverpb.KV/Txn":         {Access: PerKey, HTTP: []string{"/v3/kv/txn"}},                  // read permission for the compared keys, and what the operations of both branches require
	"/etcdserverpb.KV/Compact":     {Access: RootLinearizable, HTTP: []string{"/v3/kv/compaction"}},

	"/etcdserverpb.Watch/Watch": {Access: PerMessage, HTTP: []string{"/v3/watch"}}, // read permission for the watched keys

	"/etcdserverpb.Lease/LeaseGrant":      {Access: KnownUser, HTTP: []string{"/v3/lease/grant"}},
	"/etcdserverpb.Lease/LeaseRevoke":     {Access: PerKey, HTTP: []string{"/v3/lease/revoke", "/v3/kv/lease/revoke"}},         // write permission for the keys of the lease
	"/etcdserverpb.Lease/LeaseKeepAlive":  {Access: PerMessage, Stalled: true, HTTP: []string{"/v3/lease/keepalive"}},          // write permission for the keys of the lease
	"/etcdserverpb.Lease/LeaseTimeToLive": {Access: PerKey, HTTP: []string{"/v3/lease/timetolive", "/v3/kv/lease/timetolive"}}, // read permission for the keys, if they are requested
	"/etcdserverpb.Lease/LeaseLeases":     {Access: PerKey, HTTP: []string{"/v3/lease/leases", "/v3/kv/lease/leases"}},         // read permission for the keys of all leases

	"/v3lockpb.Lock/Lock":             {Access: PerKey, HTTP: []string{"/v3/lock/lock"}}, // all Lock and Election methods: as required by their reads and transactions
	"/v3lockpb.Lock/Unlock":           {Access: PerKey, HTTP: []string{"/v3/lock/unlock"}},
	"/v3electionpb.Election/Campaign": {Access: PerKey, HTTP: []string{"/v3/election/campaign"}},
	"/v3electionpb.Election/Proclaim": {Access: PerKey, HTTP: []string{"/v3/election/proclaim"}},
	"/v3electionpb.Election/Leader":   {Access: PerKey, HTTP: []string{"/v3/election/leader"}},
	"/v3electionpb.Election/Observe":  {Access: PerKey, HTTP: []string{"/v3/election/observe"}},
	"/v3electionpb.Election/Resign":   {Access: PerKey, HTTP: []string{"/v3/election/resign"}},

	"/etcdserverpb.Cluster/MemberList":    {Access: KnownUser, HTTP: []string{"/v3/cluster/member/list"}},
	"/etcdserverpb.Cluster/MemberAdd":     {Access: PerMessage, HTTP: []string{"/v3/cluster/member/add"}}, // RootLinearizable, after a check of the URLs
	"/etcdserverpb.Cluster/MemberRemove":  {Access: RootLinearizable, HTTP: []string{"/v3/cluster/member/remove"}},
	"/etcdserverpb.Cluster/MemberUpdate":  {Access: RootLinearizable, HTTP: []string{"/v3/cluster/member/update"}},
	"/etcdserverpb.Cluster/MemberPromote": {Access: RootLinearizable, HTTP: []string{"/v3/cluster/member/promote"}},

	"/etcdserverpb.Maintenance/Alarm":      {Access: PerKey, HTTP: []string{"/v3/maintenance/alarm"}}, // RootLinearizable, except for listing alarms
	"/etcdserverpb.Maintenance/Status":     {Access: KnownUser, Learner: true, HTTP: []string{"/v3/maintenance/status"}},
	"/etcdserverpb.Maintenance/Defragment": {Access: Root, HTTP: []string{"/v3/maintenance/defragment"}},
	"/etcdserverpb.Maintenance/Hash":       {Access: Root, HTTP: []string{"/v3/maintenance/hash"}},
	"/etcdserverpb.Maintenance/HashKV":     {Access: Root, HTTP: []string{"/v3/maintenance/hashkv"}},
	"/etcdserverpb.Maintenance/Snapshot":   {Access: Root, Learner: true, HTTP: []string{"/v3/maintenance/snapshot"}},
	"/etcdserverpb.Maintenance/MoveLeader": {Access: RootLinearizable, HTTP: []string{"/v3/maintenance/transfer-leadership"}},
	"/etcdserverpb.Maintenance/Downgrade":  {Access: RootLinearizable, HTTP: []string{"/v3/maintenance/downgrade"}},

	"/etcdserverpb.Auth/AuthEnable":           {Access: RootLinearizable, HTTP: []string{"/v3/auth/enable"}},
	"/etcdserverpb.Auth/AuthDisable":          {Access: RootLinearizable, HTTP: []string{"/v3/auth/disable"}},
	"/etcdserverpb.Auth/AuthStatus":           {Access: OptionalToken, HTTP: []string{"/v3/auth/status"}},
	"/etcdserverpb.Auth/Authenticate":         {Access: Open, HTTP: []string{"/v3/auth/authenticate"}},
	"/etcdserverpb.Auth/UserAdd":              {Access: RootLinearizable, HTTP: []string{"/v3/auth/user/add"}},
	"/etcdserverpb.Auth/UserGet":              {Access: PerKey, HTTP: []string{"/v3/auth/user/get"}}, // root, or the user itself
	"/etcdserverpb.Auth/UserList":             {Access: Root, HTTP: []string{"/v3/auth/user/list"}},
	"/etcdserverpb.Auth/UserDelete":           {Access: RootLinearizable, HTTP: []string{"/v3/auth/user/delete"}},
	"/etcdserverpb.Auth/UserChangePassword":   {Access: RootLinearizable, HTTP: []string{"/v3/auth/user/changepw"}},
	"/etcdserverpb.Auth/UserGrantRole":        {Access: RootLinearizable, HTTP: []string{"/v3/auth/user/grant"}},
	"/etcdserverpb.Auth/UserRevokeRole":       {Access: RootLinearizable, HTTP: []string{"/v3/auth/user/revoke"}},
	"/etcdserverpb.Auth/RoleAdd":              {Access: RootLinearizable, HTTP: []string{"/v3/auth/role/add"}},
	"/etcdserverpb.Auth/RoleGet":              {Access: PerKey, HTTP: []string{"/v3/auth/role/get"}}, // root, or a user with the role
	"/etcdserverpb.Auth/RoleList":             {Access: Root, HTTP: []string{"/v3/auth/role/list"}},
	"/etcdserverpb.Auth/RoleDelete":           {Access: RootLinearizable, HTTP: []string{"/v3/auth/role/delete"}},
	"/etcdserverpb.Auth/RoleGrantPermission":  {Access: RootLinearizable, HTTP: []string{"/v3/auth/role/grant"}},
	"/etcdserverpb.Auth/RoleRevokePermission": {Access: RootLinearizable, HTTP: []string{"/v3/auth/role/revoke"}},

	"/grpc.health.v1.Health/Check":                                   {Access: Open},
	"/grpc.health.v1.Health/List":                                    {Access: Open},
	"/grpc.health.v1.Health/Watch":                                   {Access: Open},
	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      {Access: Open},
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": {Access: Open},
}
