// Package memory keeps the garbage of a process within the memory of its container or machine, and reports when its
// data must stop growing.
//
// Go's collector lets the heap double, regardless of that memory. So the kernel would kill a process that needs only half
// of it. A fixed GOMEMLIMIT is not enough, because the storage engine takes a varying amount from the C library.
package memory
