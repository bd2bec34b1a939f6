package grpcproxy

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errMalformed ends a stream to a member, so that its watches continue on a new one.
var errMalformed = status.Error(codes.Unavailable, "malformed response of a watch")

// joiner joins the fragments on one stream from a member.
//
// A client may keep a single incomplete response for its whole stream, and lose events if another response comes between two
// fragments. So the proxy passes a response on only when it is complete.
type joiner struct {
	space  space
	id     int64   // the watch of events
	events []event // those of the fragments so far
}

// add parses the next message. If r.fragment is set, the response is incomplete. Otherwise r has the events of all its fragments.
func (j *joiner) add(message raw) (r response, err error) {
	r, ok := parseResponse(message, j.space)
	continues := r.id == j.id && !r.created && !r.canceled
	if !ok || len(j.events) > 0 && !continues {
		return r, errMalformed
	}
	switch {
	case r.fragment && len(r.events) > 0:
		r.events[len(r.events)-1].endsFragment = true
		j.id, j.events = r.id, append(j.events, r.events...)
	case !r.fragment && len(j.events) > 0:
		r.events, j.events = append(j.events, r.events...), nil
	}
	return r, nil
}

// bodies encodes a complete response without its watch ID. It is split into the same fragments as at the member.
func (r *response) bodies() (all [][]byte) {
	part, begin := *r, 0
	for i, e := range r.events {
		if e.endsFragment {
			part.events, part.fragment, begin = r.events[begin:i+1], true, i+1
			all = append(all, part.body())
		}
	}
	part.events, part.fragment = r.events[begin:], false
	return append(all, part.body())
}
