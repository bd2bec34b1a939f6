// Package caller makes many small unary gRPC calls with already encoded messages. It is for proxies, which pay the
// overhead of each call twice: as a server and as a client.
//
// It is the client counterpart of package rpc, and works like it: the goroutine that has read an answer passes it on,
// and calls that arrive together are sent in one write. Streams, large requests and calls that wait for a connection
// are left to grpc-go: Set.Send returns false for them.
//
// # Nouns
//
//   - Set: a connection to each of several servers; calls take turns among them.
//   - conn: one connection. routineRead reads its frames. flush writes without blocking; routineWrite writes the rest.
//   - Answerer: receives the answer to a call.
//
// # Invariants
//
//   - Only routineWrite blocks on the socket's write side. Other goroutines append to the buffer and flush.
//   - No method of an Answerer is called under a lock.
//   - An answer larger than the stream's flow-control window is received only if its Answerer has room for all of it.
package caller
