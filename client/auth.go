package client

import (
	"context"

	"etcd.alt/api/authpb"
	"etcd.alt/api/etcdserverpb"
)

// Responses about users and roles. Package etcdserverpb describes their fields.
type (
	AuthEnableResponse               = etcdserverpb.AuthEnableResponse
	AuthDisableResponse              = etcdserverpb.AuthDisableResponse
	AuthStatusResponse               = etcdserverpb.AuthStatusResponse
	AuthenticateResponse             = etcdserverpb.AuthenticateResponse
	AuthUserAddResponse              = etcdserverpb.AuthUserAddResponse
	AuthUserDeleteResponse           = etcdserverpb.AuthUserDeleteResponse
	AuthUserGetResponse              = etcdserverpb.AuthUserGetResponse
	AuthUserListResponse             = etcdserverpb.AuthUserListResponse
	AuthUserChangePasswordResponse   = etcdserverpb.AuthUserChangePasswordResponse
	AuthUserGrantRoleResponse        = etcdserverpb.AuthUserGrantRoleResponse
	AuthUserRevokeRoleResponse       = etcdserverpb.AuthUserRevokeRoleResponse
	AuthRoleAddResponse              = etcdserverpb.AuthRoleAddResponse
	AuthRoleGrantPermissionResponse  = etcdserverpb.AuthRoleGrantPermissionResponse
	AuthRoleGetResponse              = etcdserverpb.AuthRoleGetResponse
	AuthRoleListResponse             = etcdserverpb.AuthRoleListResponse
	AuthRoleRevokePermissionResponse = etcdserverpb.AuthRoleRevokePermissionResponse
	AuthRoleDeleteResponse           = etcdserverpb.AuthRoleDeleteResponse

	// Permission is a permission of a role for a range of keys. An empty RangeEnd stands for Key
	// alone, and one zero byte for the end of all keys.
	Permission = authpb.Permission
	// PermissionType is the kind of a permission: to read, to write, or both.
	PermissionType = authpb.Permission_Type
	// UserAddOptions are the options of a new user.
	UserAddOptions = authpb.UserAddOptions
)

// The kinds of permissions.
const (
	PermRead      = authpb.Permission_READ
	PermWrite     = authpb.Permission_WRITE
	PermReadWrite = authpb.Permission_READWRITE
)

// AuthEnable enables authentication. There must be a user root with the role root, or else the
// error is errs.RootUserNotExist or errs.RootRoleNotExist.
func (c *Client) AuthEnable(ctx context.Context) (*AuthEnableResponse, error) {
	return call[AuthEnableResponse](ctx, c, methodAuthEnable, &etcdserverpb.AuthEnableRequest{})
}

// AuthDisable disables authentication, after which all calls are allowed.
func (c *Client) AuthDisable(ctx context.Context) (*AuthDisableResponse, error) {
	return call[AuthDisableResponse](ctx, c, methodAuthDisable, &etcdserverpb.AuthDisableRequest{})
}

// AuthStatus returns whether authentication is enabled, and the revision of users and roles.
func (c *Client) AuthStatus(ctx context.Context) (*AuthStatusResponse, error) {
	return call[AuthStatusResponse](ctx, c, methodAuthStatus, &etcdserverpb.AuthStatusRequest{})
}

// Authenticate returns a token for a user. The client's own login is not changed.
func (c *Client) Authenticate(ctx context.Context, name, password string) (*AuthenticateResponse, error) {
	return call[AuthenticateResponse](ctx, c, methodAuthenticate, &etcdserverpb.AuthenticateRequest{Name: name, Password: password})
}

// UserAdd adds a user with a password.
func (c *Client) UserAdd(ctx context.Context, name, password string) (*AuthUserAddResponse, error) {
	return c.UserAddWithOptions(ctx, name, password, nil)
}

// UserAddWithOptions adds a user. A user with NoPassword can authenticate only with a client certificate.
func (c *Client) UserAddWithOptions(ctx context.Context, name, password string, options *UserAddOptions) (*AuthUserAddResponse, error) {
	return call[AuthUserAddResponse](ctx, c, methodUserAdd, &etcdserverpb.AuthUserAddRequest{Name: name, Password: password, Options: options})
}

// UserDelete deletes a user.
func (c *Client) UserDelete(ctx context.Context, name string) (*AuthUserDeleteResponse, error) {
	return call[AuthUserDeleteResponse](ctx, c, methodUserDelete, &etcdserverpb.AuthUserDeleteRequest{Name: name})
}

// UserGet returns the roles of a user.
func (c *Client) UserGet(ctx context.Context, name string) (*AuthUserGetResponse, error) {
	return call[AuthUserGetResponse](ctx, c, methodUserGet, &etcdserverpb.AuthUserGetRequest{Name: name})
}

// UserList returns the names of all users.
func (c *Client) UserList(ctx context.Context) (*AuthUserListResponse, error) {
	return call[AuthUserListResponse](ctx, c, methodUserList, &etcdserverpb.AuthUserListRequest{})
}

// UserChangePassword changes the password of a user.
func (c *Client) UserChangePassword(ctx context.Context, name, password string) (*AuthUserChangePasswordResponse, error) {
	return call[AuthUserChangePasswordResponse](ctx, c, methodUserChangePassword, &etcdserverpb.AuthUserChangePasswordRequest{Name: name, Password: password})
}

// UserGrantRole adds a role to a user.
func (c *Client) UserGrantRole(ctx context.Context, user, role string) (*AuthUserGrantRoleResponse, error) {
	return call[AuthUserGrantRoleResponse](ctx, c, methodUserGrantRole, &etcdserverpb.AuthUserGrantRoleRequest{User: user, Role: role})
}

// UserRevokeRole removes a role from a user.
func (c *Client) UserRevokeRole(ctx context.Context, user, role string) (*AuthUserRevokeRoleResponse, error) {
	return call[AuthUserRevokeRoleResponse](ctx, c, methodUserRevokeRole, &etcdserverpb.AuthUserRevokeRoleRequest{Name: user, Role: role})
}

// RoleAdd adds a role without permissions.
func (c *Client) RoleAdd(ctx context.Context, name string) (*AuthRoleAddResponse, error) {
	return call[AuthRoleAddResponse](ctx, c, methodRoleAdd, &etcdserverpb.AuthRoleAddRequest{Name: name})
}

// RoleGrantPermission adds a permission for the keys in the range [key, rangeEnd). An empty rangeEnd
// stands for key alone, and "\x00" for the end of all keys. For a prefix, use PrefixEnd.
func (c *Client) RoleGrantPermission(ctx context.Context, role, key, rangeEnd string, what PermissionType) (*AuthRoleGrantPermissionResponse, error) {
	req := &etcdserverpb.AuthRoleGrantPermissionRequest{Name: role, Perm: &Permission{PermType: what, Key: []byte(key), RangeEnd: []byte(rangeEnd)}}
	return call[AuthRoleGrantPermissionResponse](ctx, c, methodRoleGrantPermission, req)
}

// RoleGet returns the permissions of a role.
func (c *Client) RoleGet(ctx context.Context, role string) (*AuthRoleGetResponse, error) {
	return call[AuthRoleGetResponse](ctx, c, methodRoleGet, &etcdserverpb.AuthRoleGetRequest{Role: role})
}

// RoleList returns the names of all roles.
func (c *Client) RoleList(ctx context.Context) (*AuthRoleListResponse, error) {
	return call[AuthRoleListResponse](ctx, c, methodRoleList, &etcdserverpb.AuthRoleListRequest{})
}

// RoleRevokePermission removes a permission from a role. key and rangeEnd must be the values that were
// passed to RoleGrantPermission.
func (c *Client) RoleRevokePermission(ctx context.Context, role, key, rangeEnd string) (*AuthRoleRevokePermissionResponse, error) {
	req := &etcdserverpb.AuthRoleRevokePermissionRequest{Role: role, Key: []byte(key), RangeEnd: []byte(rangeEnd)}
	return call[AuthRoleRevokePermissionResponse](ctx, c, methodRoleRevokePermission, req)
}

// RoleDelete deletes a role, and removes it from all users.
func (c *Client) RoleDelete(ctx context.Context, role string) (*AuthRoleDeleteResponse, error) {
	return call[AuthRoleDeleteResponse](ctx, c, methodRoleDelete, &etcdserverpb.AuthRoleDeleteRequest{Role: role})
}
