package server

import (
	"net"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/internal/service"
)

// environment has the dependencies of a member that no setting changes. Start uses
// defaultEnvironment. Tests replace single fields of it, and call startIn.
type environment struct {
	fs       vfs.FS        // holds the data directory and the archive
	resolver *net.Resolver // looks up SRV records

	// now, if set, replaces the clock for tokens. If it is nil, package access uses its own, cheaper clock.
	now func() time.Time
	// watchBudget limits the bytes that wait in a watch stream. 0 means the default of the service.
	watchBudget int
	// admitted, if set, is called after the access check of a request and before its proposal.
	admitted func()
	// sending, if set, wraps the function that sends messages to other members.
	sending func(send func([]*raftpb.Message)) func([]*raftpb.Message)
	// shortOfMemory is replica.Config.ShortOfMemory. It is nil for an embedded member.
	shortOfMemory func() (usable int64, short bool)
	// freeMemory is replica.Config.FreeMemory. It is nil for an embedded member.
	freeMemory func() int64
	// memory is service.Config.Memory. It is nil for an embedded member.
	memory service.Memory
	// fitsInMemory is state.Options.FitsInMemory. It is nil for an embedded member, because run does not restart that one.
	fitsInMemory func(bytes int64) bool
	// govern is processors.Governor.Rest. It is nil for an embedded member.
	govern func()
	// processForced means that the process was started with --force-new-cluster. Its restarts do not have the flag, but keep its record.
	processForced bool
}

// defaultEnvironment returns the file system and the resolver of the operating system, without hooks.
func defaultEnvironment() environment {
	return environment{fs: vfs.Default, resolver: net.DefaultResolver}
}
