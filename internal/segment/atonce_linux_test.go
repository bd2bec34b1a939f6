package segment

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// fileInMemory returns a file in the page cache, and a buffer of its size.
func fileInMemory(t *testing.T, size int) (vfs.File, []byte) {
	path, b := filepath.Join(t.TempDir(), "file"), make([]byte, size)
	require.NoError(t, os.WriteFile(path, b, 0o600))
	f, err := vfs.Default.Open(path)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.Close()) })
	if ok, _ := readAtOnce(f, b, 0); !ok {
		t.Skip("the file system has no reads that do not wait")
	}
	return f, b
}

// The kernel ends a read at the first missing page, as it does at the end of the file.
func TestReadAtOnce_RefusesAShortRead(t *testing.T) {
	f, b := fileInMemory(t, 100)
	ok, onDisk := readAtOnce(f, b, 1)
	require.False(t, ok)
	require.True(t, onDisk)
}

// A stack dump stops all goroutines, as a garbage collection does. It shows a system call only if it has not waited for that call.
func TestReadAtOnce_DoesNotDelayAGarbageCollection(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	f, b := fileInMemory(t, 8<<20)
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	reader.Go(func() {
		for ctx.Err() == nil {
			readAtOnce(f, b, 0)
		}
	})
	stacks := make([]byte, 1<<20)
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(bytes.Split(stacks[:runtime.Stack(stacks, true)], []byte("\n\n")), func(stack []byte) bool {
			return bytes.Contains(stack, []byte("[syscall")) && bytes.Contains(stack, []byte("segment.readAtOnce("))
		})
	}, 20*time.Second, time.Millisecond)
}

// hungFile is a file on a disk with a full queue. Reads that use its descriptor wait until resume is closed.
type hungFile struct {
	vfs.File
	attempts atomic.Int64
	resume   chan struct{}
}

func (f *hungFile) Fd() uintptr {
	f.attempts.Add(1)
	<-f.resume
	return vfs.InvalidFd
}

func TestReadAtOnce_FewCallsWaitForADiskThatHangs(t *testing.T) {
	r := newRig(t, 1)
	flushed, recent := Record{Revision: Revision{Main: 1}}, Record{Revision: Revision{Main: 2}}
	r.log.Append([]Record{flushed})
	require.NoError(t, r.log.Flush())
	r.log.Append([]Record{recent})
	read := func(one Record) bool {
		reader := r.log.NewReader()
		defer reader.Close()
		_, ok, _ := reader.ReadAtOnce(Wanted{one.Revision, AnySize})
		return ok
	}
	synctest.Test(t, func(t *testing.T) {
		p := &r.log.mu.now.parts[0]
		for range 2 { // the second turn shows that the first has returned all its places
			f := &hungFile{File: p.reads, resume: make(chan struct{})}
			p.reads = f
			for range 3 * mostAttempts {
				go read(flushed)
			}
			synctest.Wait()
			inMemory := read(recent)
			close(f.resume)
			synctest.Wait()
			p.reads = f.File
			require.EqualValues(t, mostAttempts, f.attempts.Load())
			require.True(t, inMemory)
		}
	})
}
