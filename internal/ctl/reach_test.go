package ctl

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

// Each attempt had the same timeout, so the command waited for ever.
func TestReach_OutlastsALoginThatIsSlowerThanTheDialTimeout(t *testing.T) {
	l := listen(t)
	fakeMember(t, func(method string) (proto.Message, error) {
		if method == "Authenticate" {
			time.Sleep(150 * time.Millisecond)
			return nil, errs.AuthFailed
		}
		return &etcdserverpb.StatusResponse{Header: header(1)}, nil
	}, l)
	var log bytes.Buffer
	args := []string{"--endpoints", l.Addr().String(), "--dial-timeout", "50ms", "--user", "a:b", "watch", "k"}
	require.Equal(t, exitConnection, Main(args, nil, bytes.NewReader(nil), io.Discard, &log))
	require.Contains(t, log.String(), "authentication failed")
}
