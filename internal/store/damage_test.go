package store

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// tables returns the paths of a store's tables.
func tables(t *testing.T, fs *disk.FS, dir string) (paths []string) {
	t.Helper()
	names, err := fs.List(dir)
	require.NoError(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, tableSuffix) {
			paths = append(paths, dir+"/"+name)
		}
	}
	require.NotEmpty(t, paths)
	return paths
}

// flipMiddle damages a file in its middle.
func flipMiddle(t *testing.T, fs *disk.FS, path string) {
	t.Helper()
	b, err := fs.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, fs.Flip(path, int64(len(b)/2), 0x10))
}

// overlapping makes a store whose next start compacts: more overlapping tables of level 0 than the engine leaves.
func overlapping(t *testing.T) *disk.FS { return overlappingWith(t, 200) }

func overlappingWith(t *testing.T, valueBytes int) *disk.FS {
	fs := disk.New()
	s := open(t, fs)
	rng := rand.New(rand.NewPCG(1, 1))
	for round := range 8 {
		b := s.NewBatch()
		for i := range 100 {
			value := make([]byte, valueBytes)
			for j := range value {
				value[j] = byte(rng.Uint32())
			}
			b.SetMeta(fmt.Sprintf("m%03d", i), value)
		}
		b.SetApplied(Applied{Index: uint64(round + 1), Term: 1})
		require.NoError(t, b.Commit())
		require.NoError(t, s.Flush())
	}
	require.NoError(t, s.Close())
	return fs
}

func TestOpen_DamagedTableEndsItAndIsNamed(t *testing.T) {
	fs := overlapping(t)
	for _, path := range tables(t, fs, testDir) {
		flipMiddle(t, fs, path)
	}
	var told atomic.Int64
	began := time.Now()
	s, err := Open(Options{FS: fs, Dir: testDir, OnFatal: func(error) { told.Add(1) }, BeforeRetry: func() { time.Sleep(time.Millisecond) }})
	if err == nil { // the compaction meets the damage later
		require.Eventually(t, func() bool { return told.Load() > 0 }, time.Minute, time.Millisecond)
		_, _, err = s.Meta("m050")
		require.ErrorIs(t, err, ErrDead)
		require.ErrorIs(t, s.Close(), ErrDead)
	}
	require.ErrorContains(t, err, tableSuffix+" is damaged")
	require.Less(t, time.Since(began), time.Minute)
	require.EqualValues(t, 1, told.Load())
}

func TestRead_DamagedTableIsNamed(t *testing.T) {
	fs := overlappingWith(t, 2000) // Open does not read the block in the middle
	all := tables(t, fs, testDir)
	flipMiddle(t, fs, all[len(all)-1])
	var told atomic.Int64
	s, err := Open(Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true, OnFatal: func(error) { told.Add(1) }})
	require.NoError(t, err)
	for i := range 100 {
		if _, _, err = s.Meta(fmt.Sprintf("m%03d", i)); err != nil {
			break
		}
	}
	require.ErrorIs(t, err, ErrDead)
	require.ErrorContains(t, err, tableSuffix+" is damaged")
	require.EqualValues(t, 1, told.Load())
	require.ErrorIs(t, s.Close(), ErrDead)
	s, err = Open(Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true})
	require.NoError(t, err, "Close has let go of the directory")
	require.NoError(t, s.Close())
}

func TestDefragment_DamagedRecordEndsTheStore(t *testing.T) {
	fs := disk.New()
	var told atomic.Int64
	s, err := Open(Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true, OnFatal: func(error) { told.Add(1) }})
	require.NoError(t, err)
	put(t, s, 1, "garbage")
	put(t, s, 2, strings.Repeat("x", 10_000))
	require.NoError(t, s.Flush())
	b := s.NewBatch()
	b.DeleteRecord(Revision{Main: 1}, false, len("garbage"))
	require.NoError(t, b.Commit())
	flipMiddle(t, fs, testDir+"/0000000000000001.seg")

	err = s.Defragment(t.Context(), nil)
	require.ErrorIs(t, err, ErrDead)
	require.ErrorContains(t, err, ".seg is damaged")
	require.EqualValues(t, 1, told.Load())
	require.ErrorIs(t, s.Close(), ErrDead)
}

func TestVerify_FindsEachFlippedBit(t *testing.T) {
	fs := overlapping(t)
	rests := 0
	require.NoError(t, Verify(t.Context(), fs, testDir, func() { rests++ }))
	require.GreaterOrEqual(t, rests, len(tables(t, fs, testDir)))
	path := tables(t, fs, testDir)[0]
	b, err := fs.ReadFile(path)
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(2, 2))
	for range 500 {
		at, bit := rng.Int64N(int64(len(b))), byte(1)<<rng.IntN(8)
		require.NoError(t, fs.Flip(path, at, bit))
		require.ErrorContains(t, Verify(t.Context(), fs, testDir, nil), path+" is damaged", "byte %d of %d, bit %x", at, len(b), bit)
		require.NoError(t, fs.Flip(path, at, bit))
	}
	require.NoError(t, Verify(t.Context(), fs, testDir, nil))
}

// The engine takes the records before a damaged one for the whole manifest, and deletes the tables of the others.
func TestOpen_DamagedManifestIsRefusedAndHarmsNoTable(t *testing.T) {
	fs := overlapping(t)
	desc, err := pebble.Peek(testDir, fs)
	require.NoError(t, err)
	path := desc.ManifestFilename
	b, err := fs.ReadFile(path)
	require.NoError(t, err)
	last := 0 // where the last record begins
	for at := 0; at < len(b); at += manifestChunk(b, at) {
		require.Positive(t, manifestChunk(b, at))
		last = at
	}
	require.Greater(t, last, len(b)/2)
	before := tables(t, fs, testDir)
	for at := range b {
		damaged := fs.CrashImage(disk.KeepAll{})
		require.NoError(t, damaged.Flip(path, int64(at), 1<<(at%8)))
		s, err := Open(Options{FS: damaged, Dir: testDir, DisableAutomaticCompactions: true})
		if at < last {
			require.ErrorContains(t, err, path+" is damaged at offset", "byte %d", at)
			require.Equal(t, before, tables(t, damaged, testDir))
			continue
		}
		require.NoError(t, err, "byte %d: it may be a crash that has cut the last record", at)
		require.Equal(t, path, s.torn)
		a, _, err := s.Applied()
		require.NoError(t, err)
		require.GreaterOrEqual(t, a.Index, uint64(7), "the log has the rest")
		require.NoError(t, s.Close())
	}
}

func TestOpen_TakesNoLeaseIDForARecordOfTheManifest(t *testing.T) {
	id := []byte{0, 0, 0, 0, 1, 0, 1, 0}
	sum := crc32.Checksum(id[6:], castagnoli)
	binary.LittleEndian.PutUint32(id, (sum>>15|sum<<17)+0xa282ead8)
	require.Equal(t, len(id), manifestChunk(id, 0))

	fs := overlapping(t)
	desc, err := pebble.Peek(testDir, fs)
	require.NoError(t, err)
	b, err := fs.ReadFile(desc.ManifestFilename)
	require.NoError(t, err)
	torn := slices.Concat([]byte{1, 2, 3, 4, 200, 0, 1, 'l'}, id, []byte("more")) // of a chunk of 200 bytes
	require.NoError(t, fs.WriteFile(desc.ManifestFilename, append(b, torn...)))
	s, err := Open(Options{FS: fs, Dir: testDir, DisableAutomaticCompactions: true})
	require.NoError(t, err)
	require.Equal(t, desc.ManifestFilename, s.torn)
	require.NoError(t, s.Close())
}

func TestDamage_IsNotReportedForAFileThatCannotBeOpened(t *testing.T) {
	fs := overlapping(t)
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpOpen && (strings.HasSuffix(path, tableSuffix) || strings.Contains(path, optionsPrefix)) {
			return syscall.EMFILE
		}
		return nil
	})
	_, opened := Open(Options{FS: fs, Dir: testDir})
	for _, err := range []error{opened, Verify(t.Context(), fs, testDir, nil)} {
		require.ErrorIs(t, err, syscall.EMFILE)
		require.NotContains(t, err.Error(), "damaged")
	}
}
