package ctl

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/client"
)

// The first endpoint accepts connections and never answers. If it were awaited, stderr would have its timeout.
func TestMoveLeader_DoesNotWaitForAnotherEndpoint(t *testing.T) {
	silent, leader := listen(t), listen(t)
	defer silent.Close()
	fakeMember(t, func(method string) (proto.Message, error) {
		if strings.HasSuffix(method, "Status") {
			return &client.StatusResponse{Header: header(1), Leader: header(1).MemberId}, nil
		}
		return &client.MoveLeaderResponse{}, nil
	}, leader)
	stdout, stderr := etcdctl(t, 0, "--endpoints", silent.Addr().String()+","+leader.Addr().String(), "move-leader", "ff")
	require.Contains(t, stdout, "Leadership transferred")
	require.NotContains(t, stderr, "failed to get endpoint status")
}
