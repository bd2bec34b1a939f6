// Package service has the handlers of the gRPC services: they decode and check requests, pass
// them on, and encode the answers. Each service of the API has a file with its name. Package
// access checks each call before its handler. Tests of whole calls are in package server.
//
// A read is answered on the goroutine of the connection if it needs neither a barrier nor the
// disk. After a barrier it is answered on the goroutine that releases the barrier. A read that
// may need the disk runs on a bounded pool of workers. A write goes to the inbox of package
// replica. The goroutine that applies it answers the call, and leaves large answers to a
// worker.
//
// Inline methods normally have no goroutine of their own. Methods that may block have one: all that
// are registered as Stream in Methods, including some unary ones. An inline call also gets one
// while it sends a large reply in pieces, or while a physical compaction waits for its records to
// be deleted.
package service
