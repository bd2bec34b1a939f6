package service

import (
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/member"
)

// A learner beyond the limit is not proposed, because a replay with a higher limit would accept it.
func TestMemberAdd_ChecksTheLearnersBeforeTheProposal(t *testing.T) {
	f := newForgetful(t) // the limit is 2, and member 3 is a learner
	second, err := member.Add(member.Member{ID: 4, PeerURLs: []string{"http://127.0.0.1:4"}, Learner: true})
	require.NoError(t, err)
	f.log(second)
	request := &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:5"}, IsLearner: true}
	answer := make(chan error, 1)
	go func() {
		answer <- f.conn.Invoke(t.Context(), "/etcdserverpb.Cluster/MemberAdd", request, &pb.MemberAddResponse{})
	}()
	select {
	case err := <-answer:
		require.ErrorContains(t, err, errs.TooManyLearners.Error())
	case <-f.proposed:
		t.Fatal("the learner was proposed")
	}
	require.NoError(t, f.service.mayAddLearner(member.Member{ID: 5, PeerURLs: []string{"http://127.0.0.1:4"}, Learner: true}),
		"a URL that is taken has its own error, when the change is applied")

	f.log(member.Remove(4)) // member 1 may not have applied this when the call arrives
	require.NoError(t, f.changes("MemberAdd", request, &pb.MemberAddResponse{}))
}
