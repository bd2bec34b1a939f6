// Package grpcproxy implements "etcd grpc-proxy": a server for clients that is a client of the
// members.
//
// Most calls are passed on as bytes, with the metadata of the client. So the member identifies the client and
// checks its permissions. Three kinds of calls are answered for several clients at once:
//
//   - Watches of the same range share one watch of the member (watch.go, group.go).
//   - Renewals of the same lease that arrive together are one renewal (keepalive.go).
//   - Serializable ranges are answered from a cache for up to a second (cache.go).
//
// # Rights
//
// Answers are shared within one identity only: the token, the client certificate, and the other metadata by which a
// member authorizes a call. Two users never share an answer, even if both may read the same keys. When a user loses
// a permission, the member cancels the watch or refuses the call. It checks only the user that made the request, so
// another user who shared the answer would go unchecked. The proxy cannot check instead: it keeps no copy of users
// and roles, because a copy could be stale.
//
// Members do not authenticate a call by the common name of the proxy's own certificate (see nameless in
// upstream.go).
//
// Within an identity each new watcher is still created at the member before it joins a shared watch, so an
// expired token is refused.
package grpcproxy
