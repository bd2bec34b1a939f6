// Package embed runs members of etcd inside a program.
//
//	m, err := embed.Start(embed.Config{Dir: "/var/lib/app/etcd"})
//	defer m.Close()
//	c, err := m.NewClient(ctx, client.Config{})
//	defer c.Close()
//	_, err = c.Put(ctx, "key", "value")
//
// By default a member opens no port: only clients from NewClient reach it, over in-memory connections.
// To serve other programs, set its flags or give it listeners:
//
//	embed.Config{Dir: dir, Flags: []string{
//		"--listen-client-urls=http://127.0.0.1:2379",
//		"--advertise-client-urls=http://127.0.0.1:2379",
//		"--quota-backend-bytes=8GiB",
//	}}
//
// Flags are those of the program etcd; see its --help or docs/configuration.md. Environment
// variables have no effect.
//
// # Life of a member
//
// Start checks the configuration and returns. The member then opens its data, and waits until it has
// a leader and has caught up. Ready is closed when it serves clients. Done is closed when it has
// failed, was removed from the cluster, or was closed; Err returns the reason in the first two
// cases. Calls of a client from NewClient wait until the member is ready.
//
// Close lets running calls finish, and returns when the data directory is closed. Each member needs a
// directory of its own. After a crash of the program, the next Start continues with all acknowledged
// writes.
//
// Close may return an error while the data directory is still locked. If the disk of the archive hangs, the lock ends when that
// disk answers. If the member has failed or was removed, Close waits for 10 seconds at most. After a failed write to the data
// directory, the lock may stay until the program ends. Do not reuse the directory while it is locked.
//
// # Several members
//
// One program can run several members, even of the same cluster. Members of a cluster talk over TCP, so
// each needs a peer URL. The example starts three members.
//
// # Effects on the process
//
// This package imports net/http/pprof and expvar, which add their paths below /debug/ to
// http.DefaultServeMux. A program that serves other hosts should use a mux of its own. While a member hashes
// passwords or releases memory, it raises GOMAXPROCS for some seconds. The flag --memory-mlock locks all memory of the
// program. That lock stays after Close, and after a failed start.
package embed
