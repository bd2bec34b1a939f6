package archive

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"etcd.alt/test/sim/disk"
)

// shorten removes the last bytes of a file.
func shorten(t *testing.T, fs *disk.FS, path string, bytes int) {
	t.Helper()
	b, err := fs.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, fs.WriteFile(path, b[:len(b)-bytes]))
}

func TestVerify_AcceptsAWholeArchive(t *testing.T) {
	_, _, o := fileForEachEntry(t)
	w := NewWriter(o, nil, 4)
	defer w.Close()
	require.NoError(t, w.Write())
	w.Verify(nil)
	require.False(t, w.BaseDue())
}

// The archive is an incomplete copy, and the member's log no longer has its entries.
func TestStart_MakesABaseForAnIncompleteArchive(t *testing.T) {
	for name, damage := range map[string]func(*disk.FS, base){
		"the base is cut":           func(fs *disk.FS, b base) { shorten(t, fs, "archive/"+b.name, 4096) },
		"the base lacks its hash":   func(fs *disk.FS, b base) { shorten(t, fs, "archive/"+b.name, sha256.Size) },
		"the first file is missing": func(fs *disk.FS, _ base) { require.NoError(t, fs.Remove("archive/"+segmentName(2))) },
		"a later file is cut":       func(fs *disk.FS, _ base) { shorten(t, fs, "archive/"+segmentName(3), 1) },
	} {
		t.Run(name, func(t *testing.T) {
			h, fs, o := fileForEachEntry(t)
			bases, _, err := list(fs, "archive")
			require.NoError(t, err)
			damage(fs, bases[0])
			core, logs := observer.New(zap.InfoLevel)
			o.Logger = zap.New(core)
			a := Start(o, nil, 4)
			defer a.Close()
			require.Eventually(t, func() bool {
				a.Take(nil) // wakes the archive before its next tick
				return logs.FilterMessage("added a base to the archive").Len() > 0
			}, time.Minute, time.Millisecond)
			require.Equal(t, 1, logs.FilterMessageSnippet("the archive is incomplete").Len())
			a.Take(h.put(nil))
			h.whole(a)
			h.requireRevision(fs, 5)
		})
	}
}

func TestPrune_KeepsAWholeBaseInPlaceOfACutOne(t *testing.T) {
	h, fs, _ := fileForEachEntry(t)
	h.base(fs)
	bases, _, err := list(fs, "archive")
	require.NoError(t, err)
	intact := fs.KillImage()
	shorten(t, fs, "archive/"+bases[1].name, sha256.Size)
	for fs, want := range map[*disk.FS][]base{fs: bases, intact: bases[1:]} {
		require.NoError(t, prune(fs, "archive", time.Now().Add(time.Hour), time.Minute, 0))
		kept, _, err := list(fs, "archive")
		require.NoError(t, err)
		require.Equal(t, want, kept)
	}
	h.requireRevision(fs, 3)
}
