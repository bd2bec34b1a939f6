package access

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"etcd.alt/api/electionpb"
	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/api/lockpb"
	"etcd.alt/internal/audit"
	"etcd.alt/internal/methods"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/watch"
)

// auditedCall is the user data of an audited call. Its record is written to the audit log when the call ends.
type auditedCall struct {
	cached *cachedAuth // the result of the access check

	mu     sync.Mutex // guards the fields below: the call may end while its handler fills in the record
	record audit.Record
	log    *audit.Log // the log that has got the record; nil until the call has ended
}

// authenticatePath is the only method that is audited although it has no access rules.
const authenticatePath = "/etcdserverpb.Auth/Authenticate"

// beginAudit stores a new auditedCall as the call's user data. It does nothing if auditing is disabled, or if the
// method is open to all callers and is not Authenticate.
func (g *Guard) beginAudit(required methods.Access, a CallInfo) {
	if g.c.Audit == nil || required == methods.Open && a.Path() != authenticatePath {
		return
	}
	m := &auditedCall{}
	m.record = audit.Record{Time: time.Now(), Address: address(a), RPC: a.Path()}
	a.SetUserData(m)
}

// cachedAuthIn returns the validated token that cacheAuth stored in a call's user data or header cache, or nil if
// there is none.
func cachedAuthIn(mark any) *cachedAuth {
	switch m := mark.(type) {
	case *cachedAuth:
		return m
	case *auditedCall:
		return m.cached
	}
	return nil
}

// cacheAuth stores the result of the access check with a call. It does nothing for a stream that is not audited.
func cacheAuth(a CallInfo, known *cachedAuth) {
	m, ok := a.UserData().(*auditedCall)
	if !ok {
		if call, unary := a.(*rpc.Call); unary {
			call.SetUserData(known)
			call.SetHeaderCache(known)
		}
		return
	}
	m.cached = known
	m.mu.Lock()
	m.record.User = known.subject.User
	m.mu.Unlock()
}

// noteCaller records the user name from a client certificate.
func noteCaller(a CallInfo, who Credential) {
	if m, ok := a.UserData().(*auditedCall); ok && who.name != "" {
		m.mu.Lock()
		m.record.User = who.name
		m.mu.Unlock()
	}
}

// noteUser records the user of a call.
func noteUser(a CallInfo, user string) {
	m, _ := a.UserData().(*auditedCall)
	m.noteUser(user)
}

// noteUser records the user, unless m is nil.
func (m *auditedCall) noteUser(user string) {
	if m != nil && user != "" {
		m.mu.Lock()
		m.record.User = user
		m.mu.Unlock()
	}
}

// AuditRequest adds the keys, lease and names of a request to the call's audit record. It
// always returns true, for use in conditions.
//
// If the client has cancelled the call, the record was written without them. The request may still take effect, so the
// record is written again.
func AuditRequest(a CallInfo, r any) bool {
	if m, ok := a.UserData().(*auditedCall); ok {
		m.mu.Lock()
		describeRequest(&m.record, r)
		if m.log != nil {
			m.log.Note(m.record)
		}
		m.mu.Unlock()
	}
	return true
}

// AuditWatch records a watcher that was created or refused.
func (g *Guard) AuditWatch(a CallInfo, r *pb.WatchCreateRequest, err error) {
	m, ok := a.UserData().(*auditedCall)
	if !ok {
		return
	}
	one := audit.Record{Time: time.Now(), Address: address(a), RPC: a.Path()}
	m.mu.Lock()
	one.User = m.record.User
	m.mu.Unlock()
	one.AddKeys(r.Key, r.RangeEnd)
	code := codes.OK
	switch {
	case errors.Is(err, watch.ErrRefused):
		code = codes.FailedPrecondition
	case err != nil:
		code, _ = errs.Status(err)
	}
	g.finish(&one, code)
}

// Ended writes the audit record of a call. It is for rpc.Options.Ended.
func (g *Guard) Ended(_ string, mark any, code codes.Code) {
	if m, ok := mark.(*auditedCall); ok {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.log = g.c.Audit
		g.finish(&m.record, code)
	}
}

func (g *Guard) finish(r *audit.Record, code codes.Code) {
	r.Revision, r.Verdict = g.c.View().Keys.Revision, code.String()
	g.c.Audit.Note(*r)
}

// describeRequest adds the keys, lease and names of a request to its record, but never values,
// passwords or tokens.
func describeRequest(to *audit.Record, r any) {
	names := to.AddNames
	switch r := r.(type) {
	case *pb.RangeRequest:
		to.AddKeys(r.GetKey(), r.GetRangeEnd())
	case *pb.PutRequest:
		to.AddKeys(r.GetKey(), nil)
		to.Lease = cmp.Or(to.Lease, r.GetLease())
	case *pb.DeleteRangeRequest:
		to.AddKeys(r.GetKey(), r.GetRangeEnd())
	case *pb.TxnRequest:
		describeTxn(to, r)
	case *pb.LeaseGrantRequest:
		to.Lease = r.GetID()
	case *pb.LeaseRevokeRequest:
		to.Lease = r.GetID()
	case *pb.LeaseTimeToLiveRequest:
		to.Lease = r.GetID()
	case *lockpb.LockRequest:
		to.AddKeys(r.GetName(), nil)
		to.Lease = r.GetLease()
	case *lockpb.UnlockRequest:
		to.AddKeys(r.GetKey(), nil)
	case *electionpb.CampaignRequest:
		to.AddKeys(r.GetName(), nil)
		to.Lease = r.GetLease()
	case *electionpb.ProclaimRequest:
		to.AddKeys(r.GetLeader().GetKey(), nil)
	case *electionpb.LeaderRequest:
		to.AddKeys(r.GetName(), nil)
	case *electionpb.ResignRequest:
		to.AddKeys(r.GetLeader().GetKey(), nil)
	case *pb.AuthenticateRequest:
		names(r.GetName())
	case *pb.AuthUserAddRequest:
		names(r.GetName())
	case *pb.AuthUserGetRequest:
		names(r.GetName())
	case *pb.AuthUserChangePasswordRequest:
		names(r.GetName())
	case *pb.AuthRoleGetRequest:
		names(r.GetRole())
	case *pb.AuthUserDeleteRequest:
		if r != nil {
			names(r.Name)
		}
	case *pb.AuthUserGrantRoleRequest:
		if r != nil {
			names(r.User, r.Role)
		}
	case *pb.AuthUserRevokeRoleRequest:
		if r != nil {
			names(r.Name, r.Role)
		}
	case *pb.AuthRoleAddRequest:
		if r != nil {
			names(r.Name)
		}
	case *pb.AuthRoleDeleteRequest:
		if r != nil {
			names(r.Role)
		}
	case *pb.AuthRoleGrantPermissionRequest:
		if r != nil {
			names(r.Name)
			to.AddKeys(r.Perm.GetKey(), r.Perm.GetRangeEnd())
		}
	case *pb.AuthRoleRevokePermissionRequest:
		if r != nil {
			names(r.Role)
			to.AddKeys(r.Key, r.RangeEnd)
		}
	}
}

func describeTxn(to *audit.Record, r *pb.TxnRequest) {
	for _, c := range r.Compare {
		to.AddKeys(c.Key, c.RangeEnd)
	}
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			switch op := op.GetRequest().(type) {
			case *pb.RequestOp_RequestRange:
				describeRequest(to, op.RequestRange)
			case *pb.RequestOp_RequestPut:
				describeRequest(to, op.RequestPut)
			case *pb.RequestOp_RequestDeleteRange:
				describeRequest(to, op.RequestDeleteRange)
			case *pb.RequestOp_RequestTxn:
				if op.RequestTxn != nil {
					describeTxn(to, op.RequestTxn)
				}
			}
		}
	}
}
