package client

import (
	"context"
	"errors"
	"strings"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/api/mvccpb"
)

// Event is a change of a key.
type Event = mvccpb.Event

// The kinds of events.
const (
	EventPut    = mvccpb.Event_PUT
	EventDelete = mvccpb.Event_DELETE
)

// WatchResponse has the next events of a watch, in order. The events of one revision are never split across
// responses. Responses without events report the creation, the progress or the end of the watch.
type WatchResponse struct {
	Header *ResponseHeader
	Events []*Event
	// Created is set if a member has created the watch (WithCreatedNotify).
	Created bool
	// Canceled is set if the watch has ended. There is no further response.
	Canceled bool
	// CompactRevision is the first revision that can be watched, if the watch has ended because its
	// next revision was compacted.
	CompactRevision int64
	// CancelReason is the message of the server about the end, if there is one. Programs should use
	// Err.
	CancelReason string

	err error
}

// Err returns why the watch has ended, and nil if it has not.
func (r *WatchResponse) Err() error { return r.err }

// IsProgressNotify reports whether the response only confirms that all events up to the header's
// revision were delivered.
func (r *WatchResponse) IsProgressNotify() bool {
	return len(r.Events) == 0 && !r.Canceled && !r.Created && r.Header.GetRevision() != 0
}

// WatchChan delivers the responses of a watch.
type WatchChan <-chan WatchResponse

// Watch watches a key, or a range of keys with WithPrefix, WithRange or WithFromKey. It begins at WithRev, or else
// when a member has created the watch. Each event is delivered once, in the order of revisions, and none is left
// out. If a connection or a member is lost, the watch continues after the last revision that it has delivered. If
// it cannot continue, because the history was compacted (errs.Compacted) or a permission is missing, the last
// response is Canceled and has the error. When ctx ends, the channel is closed.
//
// Watch returns before a member has created the watch. Without WithRev, it may therefore miss a write that is made after
// the call. To prevent that, pass WithCreatedNotify and wait for the first response.
//
// Watches with the same outgoing metadata share a stream, up to 1,000 watches per stream. After the token of
// a stream has ended, new watches get another one. Only the cancellation and the outgoing metadata of ctx reach the member.
//
// A watch that is not read does not delay others. The client buffers its events until they exceed 256 KiB, and
// requests later events once the buffered ones have been read. From then on, the watch may also use a buffer of
// 32 MiB that all watches of the client share, up to half of its free space.
func (c *Client) Watch(ctx context.Context, key string, options ...OpOption) WatchChan {
	op := newOp(kindWatch, key, options)
	if op.err != nil {
		return refusedWatch(op.err)
	}
	return c.watch(ctx, op.toWatch(), op.has(optCreated))
}

// refusedWatch returns a closed channel that holds one Canceled response with err.
func refusedWatch(err error) WatchChan {
	out := make(chan WatchResponse, 1)
	out <- WatchResponse{Canceled: true, err: err}
	close(out)
	return out
}

// RequestProgress asks for a progress notification on all watches of the client. It does not wait
// for them. A member answers for all watches of a stream together, when it has delivered all their
// events. A watch of a future revision delays the answer. Watches share a stream only if their contexts have the same metadata.
//
// A member of upstream's etcd 3.4 may answer before it has sent the old events of a watch that catches up.
func (c *Client) RequestProgress() { c.watches.requestProgress() }

// RequestProgressOf is like RequestProgress, but asks only the watches with the same outgoing metadata as ctx.
func (c *Client) RequestProgressOf(ctx context.Context) { c.watches.requestProgressOf(ctx) }

// lastResponse returns the response with which a watch ends.
func lastResponse(err error) WatchResponse {
	if c, ok := errors.AsType[*canceled](err); ok {
		return WatchResponse{Header: c.header, Canceled: true, CompactRevision: c.compacted, CancelReason: c.reason, err: c.why}
	}
	return WatchResponse{Canceled: true, err: err}
}

// canceled is the error of a watch that the server has ended.
type canceled struct {
	header    *ResponseHeader
	compacted int64
	reason    string
	why       error
}

func (c *canceled) Error() string { return c.why.Error() }

func (c *canceled) Unwrap() error { return c.why }

// canceledBy returns why the server has ended a watch.
func canceledBy(res *etcdserverpb.WatchResponse) error {
	c := &canceled{header: res.Header, compacted: res.CompactRevision, reason: res.CancelReason, why: errs.Compacted}
	if res.CompactRevision == 0 {
		c.why = errors.New("client: the server has canceled the watch")
		if res.CancelReason != "" {
			c.why = reasonError(res.CancelReason)
		}
	}
	return c
}

// reasonError converts a cancel reason into an error. Authentication, permission and compaction
// errors become those of package errs. The reason may be a formatted gRPC status.
func reasonError(reason string) error {
	text := reason
	if words, ok := strings.CutPrefix(reason, "rpc error: code = "); ok {
		if _, desc, ok := strings.Cut(words, " desc = "); ok {
			text = desc
		}
	}
	for _, row := range [...]*errs.Error{errs.PermissionDenied, errs.InvalidAuthToken, errs.AuthOldRevision, errs.UserEmpty, errs.Compacted} {
		if row.Error() == text {
			return row
		}
	}
	return errors.New(reason)
}
