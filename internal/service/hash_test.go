package service

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/status"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
)

func TestHash_EndsWithItsCallerOrTheMember(t *testing.T) {
	f := follow(t)
	ctx, cancel := context.WithCancel(t.Context())
	_, _, err := f.service.HashKV(ctx, 0)
	require.NoError(t, err)
	cancel()
	_, _, err = f.service.HashKV(ctx, 0)
	require.ErrorIs(t, err, context.Canceled)

	f.service.Drain()
	for _, method := range []string{"Hash", "HashKV"} {
		err := f.conn.Invoke(t.Context(), "/etcdserverpb.Maintenance/"+method, &etcdserverpb.HashRequest{}, &etcdserverpb.HashResponse{})
		require.EqualError(t, err, status.Error(errs.Status(errs.Stopped)).Error(), method)
	}
}
