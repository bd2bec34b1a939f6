//go:build cgo && linux

package main

// The storage engine allocates its blocks and memtables with the C library's malloc. By
// default glibc has an arena for each thread. Other threads cannot reuse the memory freed in
// an arena, so the member's memory would grow from hour to hour.
//
// glibc maps allocations above a threshold separately, and returns them to the system when they are
// freed. By default, freeing such an allocation raises the threshold to its size, up to 32 MiB.
// Memtables would then lie between blocks and fragment the heap. With a fixed threshold, glibc would
// keep trimming the free end of the heap, so the trim threshold is raised, too.

/*
#include <malloc.h>

static void tame_malloc(void) {
#ifdef M_ARENA_MAX
	mallopt(M_ARENA_MAX, 1);
#endif
#ifdef M_MMAP_THRESHOLD
	mallopt(M_MMAP_THRESHOLD, 256 << 10);
	mallopt(M_TRIM_THRESHOLD, 16 << 20);
#endif
}
*/
import "C"

func init() { C.tame_malloc() }
