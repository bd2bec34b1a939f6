package service

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"etcd.alt/api/authpb"
	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/access"
	"etcd.alt/internal/auth"
	"etcd.alt/internal/auth/password"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/rpc"
)

// administer returns the handler for a method of Auth that proposes its request unchanged and
// answers with only a header.
func (s *Service) administer(what *replicated) func(*rpc.Call) {
	return func(c *rpc.Call) {
		// The request is decoded as every member will decode it: one that cannot be decoded must
		// not get into the log.
		r := what.message()
		err := r.UnmarshalVT(c.Payload())
		if err == nil {
			err = textual(r)
		}
		if !decoded(c, err) {
			return
		}
		access.AuditRequest(c, r)
		if err := s.roomForUsers(r); err != nil {
			fail(c, err)
			return
		}
		answer := answerCompact
		switch what {
		case requestAuthEnable:
			answer = s.answerSwitch(c, "enabled authentication")
		case requestAuthDisable:
			answer = s.answerSwitch(c, "disabled authentication")
		}
		s.proposeFor(c, what, answer)
	}
}

// textual returns an error if a top-level, non-repeated string field of m is not valid UTF-8. Later
// requests could not refer to a user or role with such a name.
func textual(m proto.Message) (err error) {
	m.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Kind() == protoreflect.StringKind && !f.IsList() && !utf8.ValidString(v.String()) {
			err = fmt.Errorf("string field contains invalid UTF-8: %s", f.Name())
		}
		return err == nil
	})
	return err
}

const (
	// longestName limits the names of users and roles, in bytes.
	longestName = 4 << 10
	// usersBytes limits the size of all users and roles together. Every member has them in
	// memory.
	usersBytes = 32 << 20
)

// roomForUsers refuses a request that would exceed longestName or usersBytes.
func (s *Service) roomForUsers(r any) error {
	var more int
	switch r := r.(type) {
	case *etcdserverpb.AuthUserAddRequest:
		more = len(r.Name)
	case *etcdserverpb.AuthRoleAddRequest:
		more = len(r.Name)
	case *etcdserverpb.AuthRoleGrantPermissionRequest:
		if s.c.Machine.View().Auth.Bytes()+len(r.Perm.GetKey())+len(r.Perm.GetRangeEnd()) > usersBytes {
			return errs.NoSpace
		}
		return nil
	case *etcdserverpb.AuthUserGrantRoleRequest:
		if s.c.Machine.View().Auth.Bytes() > usersBytes {
			return errs.NoSpace
		}
		return nil
	default:
		return nil
	}
	if more > longestName {
		return status.Errorf(codes.InvalidArgument, "etcdserver: the name has %d bytes; the maximum is %d", more, longestName)
	}
	if s.c.Machine.View().Auth.Bytes()+more > usersBytes {
		return errs.NoSpace
	}
	return nil
}

// authStatus serves Auth.AuthStatus.
func (s *Service) authStatus(c *rpc.Call) {
	s.linearizable(c, func() {
		v := s.c.Machine.View()
		c.Reply(&etcdserverpb.AuthStatusResponse{Header: s.protoHeader(v.Keys.Revision), Enabled: v.Auth.Enabled, AuthRevision: v.Auth.Revision})
	}, nil)
}

// readUsers answers a call from the auth state after a read barrier, if check permits the
// caller. The answer may be as large as usersBytes, so it is not built on the raft loop.
func (s *Service) readUsers(c *rpc.Call, check func(*machine.Rights) error, answer func(v *machine.View) error) {
	c.Keep()
	s.afterBarrier(c, func() {
		v := s.c.Machine.View()
		by, err := s.access.Permissions(v, s.access.CredentialOf(c))
		if err == nil {
			err = check(&by)
		}
		if err == nil {
			err = answer(v)
		}
		if err != nil {
			fail(c, err)
		}
	})
}

// userGet serves Auth.UserGet.
func (s *Service) userGet(c *rpc.Call) {
	var r etcdserverpb.AuthUserGetRequest
	if !decoded(c, r.UnmarshalVT(c.Payload())) {
		return
	}
	access.AuditRequest(c, &r)
	s.readUsers(c, func(by *machine.Rights) error { return by.Auth.CheckSelf(by.Subject, r.Name) }, func(v *machine.View) error {
		u, ok := v.Auth.User(r.Name)
		if !ok {
			return errs.UserNotFound
		}
		c.Reply(&etcdserverpb.AuthUserGetResponse{Header: s.protoHeader(v.Keys.Revision), Roles: u.Roles})
		return nil
	})
}

// userList serves Auth.UserList.
func (s *Service) userList(c *rpc.Call) {
	s.readUsers(c, (*machine.Rights).Root, func(v *machine.View) error {
		c.Reply(&etcdserverpb.AuthUserListResponse{Header: s.protoHeader(v.Keys.Revision), Users: v.Auth.Users()})
		return nil
	})
}

// roleGet serves Auth.RoleGet. The role root has all permissions, whatever was granted to it.
func (s *Service) roleGet(c *rpc.Call) {
	var r etcdserverpb.AuthRoleGetRequest
	if !decoded(c, r.UnmarshalVT(c.Payload())) {
		return
	}
	access.AuditRequest(c, &r)
	s.readUsers(c, func(by *machine.Rights) error { return by.Auth.CheckHolder(by.Subject, r.Role) }, func(v *machine.View) error {
		role, ok := v.Auth.Role(r.Role)
		if !ok {
			return errs.RoleNotFound
		}
		res := &etcdserverpb.AuthRoleGetResponse{Header: s.protoHeader(v.Keys.Revision), Perm: role.Permissions}
		if role.Name == auth.Root {
			res.Perm = []*authpb.Permission{{PermType: authpb.Permission_READWRITE, RangeEnd: []byte{0}}}
		}
		c.Reply(res)
		return nil
	})
}

// roleList serves Auth.RoleList.
func (s *Service) roleList(c *rpc.Call) {
	s.readUsers(c, (*machine.Rights).Root, func(v *machine.View) error {
		c.Reply(&etcdserverpb.AuthRoleListResponse{Header: s.protoHeader(v.Keys.Revision), Roles: v.Auth.Roles()})
		return nil
	})
}

// userAdd serves Auth.UserAdd. It hashes the password, so that only the hash is in the log.
func (s *Service) userAdd(ctx context.Context, stream *rpc.Stream) error {
	r := &etcdserverpb.AuthUserAddRequest{}
	if err := receiveOwn(stream, r); err != nil {
		return err
	}
	if err := s.roomForUsers(r); err != nil {
		return toStatus(err)
	}
	if r.Options != nil {
		r.Options.ProtoReflect().SetUnknown(nil)
	}
	who := s.access.LastingCredentialOf(stream)
	if !r.Options.GetNoPassword() && r.Name != "" {
		if err := s.hashPassword(ctx, stream, r.Name, &r.Password, &r.HashedPassword); err != nil {
			return toStatus(err)
		}
	}
	r.Password = ""
	h, err := s.administerNow(ctx, who, &etcdserverpb.InternalRaftRequest{AuthUserAdd: r})
	if err != nil {
		return toStatus(err)
	}
	return stream.Send(&etcdserverpb.AuthUserAddResponse{Header: h})
}

// userChangePassword serves Auth.UserChangePassword.
func (s *Service) userChangePassword(ctx context.Context, stream *rpc.Stream) error {
	r := &etcdserverpb.AuthUserChangePasswordRequest{}
	if err := receiveOwn(stream, r); err != nil {
		return err
	}
	if len(r.Name) > longestName { // the queue of hashes must not keep it
		u, ok := s.c.Machine.View().Auth.User(r.Name) // the access check has passed a barrier
		if !ok {
			return toStatus(errs.UserNotFound)
		}
		r.Name = u.Name // upstream does not limit names
	}
	who := s.access.LastingCredentialOf(stream)
	// The password is hashed even if the user has none in this member's state, which may be
	// stale. A user that has no password when the entry is applied stays without one.
	// As with upstream, an empty password leaves no hash, so that no login succeeds.
	if r.Password != "" || r.HashedPassword != "" {
		if err := s.hashPassword(ctx, stream, r.Name, &r.Password, &r.HashedPassword); err != nil {
			return toStatus(err)
		}
	}
	r.Password = ""
	h, err := s.administerNow(ctx, who, &etcdserverpb.InternalRaftRequest{AuthUserChangePassword: r})
	if err != nil {
		return toStatus(err)
	}
	return stream.Send(&etcdserverpb.AuthUserChangePasswordResponse{Header: h})
}

// ownRequest is a request that can be decoded without aliasing its payload.
type ownRequest interface {
	proto.Message
	UnmarshalVT([]byte) error
}

// receiveOwn is receiveUnaudited, and adds the request to the audit record of the stream.
func receiveOwn(stream *rpc.Stream, r ownRequest) error {
	err := receiveUnaudited(stream, r)
	if err == nil {
		access.AuditRequest(stream, r)
	}
	return err
}

// receiveUnaudited receives a request that does not alias the payload, and so may be kept. It refuses
// strings that are not valid UTF-8, and drops unknown fields, which may be as large as a message.
func receiveUnaudited(stream *rpc.Stream, r ownRequest) error {
	payload, err := stream.Recv()
	if err != nil {
		return err
	}
	if err = r.UnmarshalVT(payload); err == nil {
		err = textual(r)
	}
	if err != nil {
		return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	r.ProtoReflect().SetUnknown(nil)
	return nil
}

// errHash is returned for an invalid hash from a client. If the hash were proposed, every member
// would store it.
var errHash = status.Error(codes.InvalidArgument, "etcdserver: hashedPassword is not a bcrypt hash in base64, or its cost is too high")

// hashPassword sets *hashed to the hash of *plain. If the client has sent a hash, it only
// validates that hash. The caller must clear the plain password.
func (s *Service) hashPassword(ctx context.Context, a access.CallInfo, user string, plain, hashed *string) error {
	if *hashed != "" {
		raw, err := base64.StdEncoding.DecodeString(*hashed)
		if err != nil || !s.c.Passwords.Comparable(raw) {
			return errHash
		}
		return nil
	}
	h, err := s.c.Passwords.Hash(ctx, user, access.Network(a), *plain)
	if err != nil {
		return passwordError(err)
	}
	*hashed = base64.StdEncoding.EncodeToString(h)
	return nil
}

// passwordError converts an error of package password for clients.
func passwordError(err error) error {
	switch {
	case errors.Is(err, password.ErrBusy):
		return status.Error(codes.ResourceExhausted, "etcdserver: too many passwords are being checked")
	case errors.Is(err, password.ErrClosed):
		return errs.Stopped
	case errors.Is(err, password.ErrTooLong):
		return status.Error(codes.InvalidArgument, "etcdserver: "+err.Error())
	}
	return err
}

// administerNow proposes a request as the user of the call, and blocks until it is applied. The
// access check follows a barrier, as for methods.RootLinearizable, because hashing the password may
// have taken a long time.
func (s *Service) administerNow(ctx context.Context, who access.Credential, r *etcdserverpb.InternalRaftRequest) (*etcdserverpb.ResponseHeader, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, s.c.RequestTimeout, errs.Timeout)
	defer cancel()
	for {
		if err := s.proposer.Barrier(ctx); err != nil {
			return nil, err
		}
		by, err := s.access.Permissions(s.c.Machine.View(), who)
		if err == nil {
			err = by.Root()
		}
		if err != nil {
			return nil, err
		}
		res, err := s.proposer.Propose(ctx, by.Subject, r)
		switch {
		case err == nil:
			return s.protoHeader(res.Revision), nil
		case !s.authChanged(err, by.Subject) || !s.c.Machine.View().Auth.Enabled:
			return nil, err // including errs.UserEmpty for an empty name in the request
		}
	}
}

// authenticate serves Auth.Authenticate: it returns a token for a password.
func (s *Service) authenticate(ctx context.Context, stream *rpc.Stream) error {
	var r etcdserverpb.AuthenticateRequest
	if err := receiveUnaudited(stream, &r); err != nil {
		return err
	}
	s.shortenLogin(&r)
	access.AuditRequest(stream, &etcdserverpb.AuthenticateRequest{Name: s.loginName(r.Name)})
	token, revision, err := s.logIn(ctx, stream, r.Name, r.Password)
	if err != nil {
		s.logRefusal(stream, r.Name, err)
		return toStatus(passwordError(err))
	}
	return stream.Send(&etcdserverpb.AuthenticateResponse{Header: s.protoHeader(revision), Token: token})
}

// shortenLogin cuts a password or name that is too long to match, so that a waiting login needs little memory.
// The login still fails, after the usual time.
func (s *Service) shortenLogin(r *etcdserverpb.AuthenticateRequest) {
	if len(r.Password) > password.MaxLength {
		r.Password = strings.Clone(r.Password[:password.MaxLength+1])
	}
	if len(r.Name) <= longestName {
		return
	}
	if u, ok := s.c.Machine.View().Auth.User(r.Name); ok { // upstream does not limit names
		r.Name = u.Name
	} else {
		r.Name = r.Name[:longestName] + "\xff" // invalid UTF-8, so it is not the name of another user
	}
}

// logIn verifies a password and issues a token. If the user's hash has changed by the time the
// login is applied, logIn starts over.
func (s *Service) logIn(ctx context.Context, a access.CallInfo, name, pass string) (token string, revision int64, err error) {
	if !s.c.Machine.View().Auth.Enabled {
		if err := s.proposer.CatchUp(ctx); err != nil {
			return "", 0, err
		}
		if !s.c.Machine.View().Auth.Enabled {
			return "", 0, errs.AuthNotEnabled
		}
	}
	for {
		draft, err := s.c.Users.Tokens.Draft() // first, so that a member without a private key computes no hash
		if err != nil {
			return "", 0, err
		}
		// The barrier comes before the queue. Otherwise each hash would occupy its slot for a round trip to the leader.
		if err := s.proposer.CatchUp(ctx); err != nil {
			return "", 0, err
		}
		var hash []byte
		same, err := s.c.Passwords.Compare(ctx, name, access.Network(a), func() (_ []byte, err error) {
			hash, err = s.storedHash(name)
			return hash, err
		}, pass)
		if err != nil {
			return "", 0, err
		}
		if !same {
			return "", 0, errs.AuthFailed
		}
		res, err := s.proposer.Propose(ctx, auth.Subject{}, &etcdserverpb.InternalRaftRequest{
			Authenticate: &etcdserverpb.InternalAuthenticateRequest{Name: name, SimpleToken: draft},
		})
		if err != nil {
			return "", 0, err
		}
		if string(res.Login.Hash) == string(hash) {
			token, err = s.c.Users.Tokens.Issue(access.TokenLogin(res.Login))
			return token, res.Revision, err
		}
	}
}

// storedHash returns the hash of a user's password in the published view, nil for an unknown
// user.
func (s *Service) storedHash(name string) ([]byte, error) {
	users := s.c.Machine.View().Auth
	u, ok := users.User(name)
	switch {
	case !users.Enabled:
		return nil, errs.AuthNotEnabled
	case !ok:
		return nil, nil
	case u.NoPassword:
		return nil, errs.NoPasswordUser
	}
	return u.Hash, nil
}
