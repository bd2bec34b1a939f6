package memory

import (
	"runtime/debug"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadUsage_CountsMemoryOutsideTheRuntime(t *testing.T) {
	const size = 64 << 20
	debug.FreeOSMemory()
	before := readUsage()
	b, err := syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE|syscall.MAP_POPULATE)
	require.NoError(t, err)
	require.InDelta(t, size, readUsage().outside-before.outside, size/4)
	require.NoError(t, syscall.Munmap(b))
}
