// Package socket reads and writes non-blocking sockets. On Linux it uses raw system calls, which bypass Go's scheduler. With small
// requests, the scheduler's monitor otherwise takes an eighth of the CPU.
package socket
