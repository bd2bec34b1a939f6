// Package rpc is the RPC engine: a server for gRPC over HTTP/2 that is made for many small
// calls. It does not depend on etcd's API.
//
// # Types
//
//   - Server has the methods, limits and listeners. It owns every connection and
//     goroutine.
//   - Conn is a client connection. One goroutine (routineConn) reads its frames and
//     runs the inline handlers of complete calls. Replies gather in the output buffer
//     of the connection. One write sends them when all input so far has been handled.
//   - Call is one RPC. An inline handler answers it before it returns, or keeps it
//     (Keep) and answers later on any goroutine.
//   - Stream is a Call that is handled on its own goroutine, with Recv and Send under flow
//     control. Slow unary calls use it, too.
//   - LocalCall is a call from inside the process, for an HTTP request. Its handler
//     cannot distinguish it from a call over the network.
//   - Batch has calls that another goroutine answers together. It flushes each
//     connection once.
//
// # Invariants
//
//   - Only a connection's writer (routineWrite) blocks on writes to its socket. All other
//     goroutines append to the output buffer and try one write that does not block.
//     The writer sends the rest. A TLS connection is always written by its writer.
//   - Exactly one event ends a call: a reply, a failure, its deadline, a reset or a
//     disconnect. Call.answered is set once, under Conn.mu.
//   - The memory that a client can make a connection use is bounded: see Limits. If
//     more than Limits.WriteBuffer of replies wait, no new handler runs. If more than
//     that waits for the socket, reading stops. Each stream has its own bound, so
//     unread streams do not block the other calls. The replies in largeLane share
//     another one. Replies of Options.Web over HTTP/2 count as small ones of gRPC
//     calls, until a flush shows that they are streams.
//   - The receive window of the connection is credited when a message has been
//     handled. Bytes of an incomplete message count against Limits.PartialBytes
//     instead, so that large messages that arrive interleaved cannot block each other.
//     The engine does not count the bytes of a body that Options.Web has read.
//   - Control frames (PING and SETTINGS acknowledgements, RST_STREAM, WINDOW_UPDATE)
//     are sent before any queued DATA.
//
// # Locks
//
// Each connection has one lock, Conn.mu. Functions named …Locked need it. Handlers and callbacks
// run without it, except for the marshalling of a small reply, Options.Ended, Slow and Trace, and
// the callbacks of ReserveReply and Writable. These must not block or call the engine. Server.mu
// is never taken while Conn.mu is held. Conn.webTurn is taken before Conn.mu, and held while one
// inline method runs for a web request.
//
// # Why not grpc-go
//
// A get costs 1.9 µs of processor time here. With grpc-go, a call that does nothing costs 20 µs.
// To replace this package by grpc-go, register Server's methods as grpc.ServiceDesc with a codec
// for Message. A unary handler then has to wait for Reply, and Stream needs a queue of its own
// for Offer and Writable.
package rpc
