package web

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestRequests_WaitForMemoryOnlyWithManyElements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGateway(0)
		decode := func(body string) codes.Code {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := newRequests(g.methods["/v3/kv/txn"], io.NopCloser(strings.NewReader(body)), 4<<20, g.decoding).next(ctx)
			return status.Code(err)
		}
		compares := func(n int) string { return `{"compare":[` + strings.Repeat("{},", n) + "{}]}" }
		require.Equal(t, codes.OK, decode(compares(fewElements)))
		require.Equal(t, codes.InvalidArgument, decode(`{"compare":[`+strings.Repeat("1,", allElements)+"1]}"), "more elements than the limit")
		require.True(t, g.decoding.TryAcquire(allElements), "the requests have released their memory")

		require.Equal(t, codes.DeadlineExceeded, decode(compares(fewElements)))
		require.Equal(t, codes.OK, decode(compares(128)))
		require.Equal(t, codes.OK, decode(`{"compare":[{"key":"`+strings.Repeat("AAAA", 1<<18)+`"}]}`))
	})
}
