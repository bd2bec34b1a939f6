// Command bench measures a member of this program beside another etcd binary, and beside a
// plain grpc-go server that does nothing (bench/echo). It prints one table.
//
//	go run ./bench -peer $(which etcd)
//
// All servers share a machine with the client, so the requests per second depend on the
// machine. The server's CPU time per request depends on it less. The ratio of two servers in
// one run depends on it least.
//
// The servers take turns, A B C A B C. Unless a row has a fixed number of requests, each sample is
// sized to use at least two seconds of the server's CPU, because the kernel counts ticks of 10 ms. The
// table has medians with the lowest and the highest sample. A second echo, identical to the first,
// shows by how much two ratios must differ to mean anything.
//
// To read the source, begin with run in main.go, then rows.go. docs/benchmarks.md describes
// each row.
package main
