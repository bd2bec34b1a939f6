package errs

import "google.golang.org/grpc/codes"

// Find returns the Error with this code and text, if there is one. Clients call it with the
// answer of a member.
func Find(code codes.Code, text string) (*Error, bool) {
	for _, row := range table {
		if row.code == code && row.text == text {
			return row, true
		}
	}
	return nil, false
}

// FindText is like Find for an answer that has lost its code. The gRPC proxy of upstream's etcd passes errors on with the code Unknown.
func FindText(text string) (*Error, bool) {
	for _, row := range table {
		if row.text == text {
			return row, true
		}
	}
	return nil, false
}

// table has every Error of errs.go.
var table = [...]*Error{
	EmptyKey,
	KeyNotFound,
	ValueProvided,
	LeaseProvided,
	TooManyOps,
	DuplicateKey,
	InvalidSortOption,
	Compacted,
	FutureRev,
	NoSpace,
	RequestTooLarge,
	TooManyRequests,
	Corrupt,
	Canceled,
	DeadlineExceeded,
	InvalidClientAPIVersion,
	StreamSortOrder,
	StreamRevisionFilter,
	LeaseNotFound,
	LeaseExist,
	LeaseTTLTooLarge,
	WatchCanceled,
	MemberExist,
	PeerURLExist,
	MemberNotEnoughStarted,
	MemberBadURLs,
	MemberNotFound,
	MemberNotLearner,
	LearnerNotReady,
	TooManyLearners,
	ClusterIDMismatch,
	RootUserNotExist,
	RootRoleNotExist,
	UserAlreadyExist,
	UserEmpty,
	UserNotFound,
	RoleAlreadyExist,
	RoleNotFound,
	RoleEmpty,
	AuthFailed,
	NoPasswordUser,
	VerifyOnly,
	PermissionNotGiven,
	PermissionDenied,
	RoleNotGranted,
	PermissionNotGranted,
	AuthNotEnabled,
	InvalidAuthToken,
	InvalidAuthMgmt,
	AuthOldRevision,
	NoLeader,
	NotLeader,
	LeaderChanged,
	NotCapable,
	Stopped,
	Timeout,
	TimeoutDueToLeaderFail,
	TimeoutDueToConnectionLost,
	TimeoutWaitAppliedIndex,
	TimeoutLeaderTransfer,
	Unhealthy,
	NotSupportedForLearner,
	BadLeaderTransferee,
	ProposalDropped,
	NotPrimaryLessor,
	UnknownMethod,
	WrongDowngradeVersionFormat,
	InvalidDowngradeTargetVersion,
	ClusterVersionUnavailable,
	DowngradeInProcess,
	NoInflightDowngrade,
}
