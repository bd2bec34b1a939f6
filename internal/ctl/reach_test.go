package ctl

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"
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
	var logins atomic.Int32
	fakeMember(t, func(method string) (proto.Message, error) {
		if method == "Authenticate" {
			if logins.Add(1) > 20 {
				return nil, errors.New("the timeout does not grow")
			}
			time.Sleep(150 * time.Millisecond) // the slow login; the test does not wait for anything here
			return nil, errs.AuthFailed
		}
		return &etcdserverpb.StatusResponse{Header: header(1)}, nil
	}, l)
	var log bytes.Buffer
	args := []string{"--endpoints", l.Addr().String(), "--dial-timeout", "50ms", "--user", "a:b", "watch", "k"}
	require.Equal(t, exitConnection, Main(args, nil, bytes.NewReader(nil), io.Discard, &log))
	require.Contains(t, log.String(), "authentication failed")
}
