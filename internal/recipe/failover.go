package recipe

import "context"

type failoverKey struct{}

// WithFailover returns a context for writes that may be applied twice, or late. If the member of such a write fails
// a health check, the client library returns the code Unavailable instead of waiting. The caller decides whether to retry.
func WithFailover(ctx context.Context) context.Context {
	return context.WithValue(ctx, failoverKey{}, true)
}

// HasFailover reports whether ctx derives from a context of WithFailover.
func HasFailover(ctx context.Context) bool { return ctx.Value(failoverKey{}) != nil }
