// Package client is a client of etcd.
//
//	c, err := client.New(ctx, client.Config{Endpoints: []string{"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"}})
//	defer c.Close()
//	_, err = c.Put(ctx, "key", "value")
//	res, err := c.Get(ctx, "key", client.WithPrefix())
//
// A Client is safe for concurrent use. A call waits for a connection until its context ends, so give calls a deadline.
//
// Where to begin:
//
//   - Keys: Get, Put, Delete, and Txn for several operations in one atomic step. Options such as
//     WithPrefix select a range.
//   - Changes: Watch.
//   - Keys that disappear with their program: Grant, WithLease and KeepAlive.
//   - Locks, elections and other recipes: package concurrency.
//   - Reads without requests: package cache keeps a prefix in memory, and Client.Leasing caches single keys.
//   - Copies: package mirror. Addresses of services: package naming/endpoints.
//
// # Endpoints
//
// The client keeps one connection to each endpoint, restores lost connections, and spreads its calls over them. If
// a call is unanswered for half a second (or for a third of its timeout if that is shorter, but at least 200 ms),
// the client checks the member's health. It checks again each time that the wait has doubled. If the member does
// not answer the check, or has no leader, calls go to other members until it recovers. A pending read is retried
// at another member. A pending write is not, since it may have been applied. If the member is still unhealthy
// after two seconds, its watches move to another member, too. A client with one endpoint makes no health checks.
//
// # Errors
//
// The errors that members return are defined in package errs:
//
//	if errors.Is(err, errs.Compacted) { ... }
//
// If the context of a call ends, the error is context.DeadlineExceeded or context.Canceled. A write may
// still have been applied.
//
// # Repeated calls
//
// If a connection is lost or a member is unavailable, the client repeats reads until their context
// ends. It repeats a write only if the first attempt certainly had no effect:
//
//   - There was no connection, so the request has not left the process.
//   - The server reports that it has not processed the request (REFUSED_STREAM, or a GOAWAY that
//     names an earlier stream). The client repeats such a request once.
//   - The member had no leader, or raft has dropped the proposal: errs.NoLeader,
//     errs.ProposalDropped.
//   - The member is a learner, and there are several endpoints: errs.NotSupportedForLearner.
//   - The member cannot issue tokens, and there are several endpoints: errs.VerifyOnly.
//   - The token was refused, and a new login has succeeded: errs.InvalidAuthToken,
//     errs.AuthOldRevision, errs.UserEmpty.
//
// All other errors are returned. The caller must decide whether a write may happen twice. A transaction is safe to
// repeat if its own writes make its condition false, for example if it compares the ModRevision of a key that it
// puts.
package client
