package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// rig is a log and what must be in it.
type rig struct {
	t      *testing.T
	fs     *disk.FS
	log    *Log
	random *rand.Rand
	needed []Record // in order
	main   int64    // the newest revision
}

func newRig(t *testing.T, seed uint64) *rig {
	r := &rig{t: t, fs: disk.New(), random: rand.New(rand.NewPCG(seed, 1))}
	require.NoError(t, r.fs.MkdirAll("log", 0o700))
	root, err := r.fs.OpenDir("")
	require.NoError(t, err)
	require.NoError(t, root.Sync())
	r.open()
	return r
}

func (r *rig) options() Options { return Options{FS: r.fs, Dir: "log", Bytes: 64 << 10} }

// newest is the owner's answer to Open.
func (r *rig) newest(before int64) (Revision, bool, error) {
	for _, one := range slices.Backward(r.needed) {
		if one.Revision.Main < before {
			return one.Revision, true, nil
		}
	}
	return Revision{}, false, nil
}

func (r *rig) open() {
	r.log = New(r.options())
	require.NoError(r.t, r.log.Open(r.newest))
	c := r.log.NewCounter()
	for _, one := range r.needed {
		c.Add(one.Revision, len(one.Value))
	}
	require.NoError(r.t, c.Close())
	require.NoError(r.t, r.log.CheckCounts())
	r.log.Counted()
}

// append appends the records of a few transactions.
func (r *rig) append(transactions int) {
	var records []Record
	for range transactions {
		r.main++
		for sub := range 1 + r.random.IntN(3) {
			value := make([]byte, r.random.IntN(3000))
			if r.random.IntN(50) == 0 {
				value = make([]byte, 300<<10)
			}
			for i := 0; i < len(value); i += 8 {
				var word [8]byte
				binary.LittleEndian.PutUint64(word[:], r.random.Uint64())
				copy(value[i:], word[:])
			}
			records = append(records, Record{Revision{r.main, int64(sub)}, r.random.IntN(8) == 0, value})
		}
	}
	r.log.Append(records)
	r.needed = append(r.needed, records...)
}

// drop lets some of the older records be garbage.
func (r *rig) drop(share float64) {
	var dropped []Dropped
	r.needed = slices.DeleteFunc(r.needed, func(one Record) bool {
		if one.Revision.Main == r.main || r.random.Float64() > share {
			return false
		}
		dropped = append(dropped, Dropped{one.Revision, len(one.Value)})
		return true
	})
	r.log.Drop(dropped)
}

// walk is the owner's part of Rewrite.
func (r *rig) walk(from, to int64, fn func(Revision) error) error {
	for _, one := range r.needed {
		if one.Revision.Main >= from && one.Revision.Main < to {
			if err := fn(one.Revision); err != nil {
				return err
			}
		}
	}
	return nil
}

// check reads all records, in order and at random.
func (r *rig) check() {
	read := r.log.NewReader()
	defer read.Close()
	for _, want := range r.needed {
		r.same(read, want)
	}
	for range min(100, len(r.needed)) {
		r.same(read, r.needed[r.random.IntN(len(r.needed))])
	}
	_, err := read.Read(Revision{r.main + 1, 0})
	require.ErrorIs(r.t, err, ErrNotFound)
}

// verify reads all files, as a copy of them is read before it is sent.
func (r *rig) verify() {
	names, err := r.fs.List("log")
	require.NoError(r.t, err)
	for _, name := range names {
		require.NoError(r.t, Verify(r.fs, "log/"+name, nil))
	}
}

func (r *rig) same(read *Reader, want Record) {
	got, err := read.Read(want.Revision)
	require.NoError(r.t, err)
	require.Equal(r.t, want.Revision, got.Revision)
	require.Equal(r.t, want.Tombstone, got.Tombstone)
	require.True(r.t, bytes.Equal(want.Value, got.Value), "%v", want.Revision)
}

func TestLog_RecordsOutliveRestartsAndRewrites(t *testing.T) {
	for seed := range uint64(8) {
		r := newRig(t, seed)
		for range 30 {
			switch r.random.IntN(5) {
			case 0:
				require.NoError(t, r.log.Flush())
			case 1:
				r.drop(0.5)
			case 2:
				for {
					more, err := r.log.Rewrite(Gap{}, r.walk, func() {})
					require.NoError(t, err)
					if !more {
						break
					}
				}
			case 3:
				require.NoError(t, r.log.Flush())
				require.NoError(t, r.log.Close(r.random.IntN(2) == 0))
				r.open()
			default:
				r.append(1 + r.random.IntN(40))
			}
			r.check()
		}
		require.NoError(t, r.log.Close(true))
	}
}

// Records that no Flush has made durable are appended again after a crash. What the crash has left of them is not seen.
func TestLog_CrashesLeaveWhatWasFlushed(t *testing.T) {
	for seed := range uint64(25) {
		r := newRig(t, seed)
		durable := 0 // of r.needed
		for range 12 {
			r.append(1 + r.random.IntN(40))
			if r.random.IntN(3) > 0 {
				require.NoError(t, r.log.Flush())
				durable = len(r.needed)
			}
			if r.random.IntN(3) > 0 {
				continue
			}
			if r.random.IntN(2) == 0 { // the disk fails in the middle of a flush
				calls := r.random.IntN(6)
				r.fs.Inject(func(disk.Op, string) error {
					if calls--; calls < 0 {
						return errors.New("no power")
					}
					return nil
				})
				r.log.Append([]Record{{Revision: Revision{r.main + 1, 0}, Value: make([]byte, 5000)}})
				_ = r.log.Flush()
				r.fs.Inject(nil)
			}
			// The owner has lost a part of what was flushed: its own records become durable later.
			durable -= r.random.IntN(min(durable+1, 20))
			for durable > 0 && durable < len(r.needed) && r.needed[durable].Revision.Main == r.needed[durable-1].Revision.Main {
				durable--
			}
			r.needed = r.needed[:durable]
			r.main = 0
			if durable > 0 {
				r.main = r.needed[durable-1].Revision.Main
			}
			// The member starts on what the kernel has in memory, on what a power cut has left, or on the one after the other.
			first := r.random.IntN(3)
			if first > 0 {
				r.fs = r.fs.KillImage()
				r.open()
				r.check()
				r.verify()
			}
			if first < 2 {
				r.fs = r.fs.CrashImage(disk.Random(r.random.Uint64()))
				r.open()
				r.check()
				r.verify()
			}
		}
	}
}

func TestLog_GarbageIsAtMostHalf(t *testing.T) {
	r := newRig(t, 7)
	for range 200 {
		r.append(20)
		require.NoError(t, r.log.Flush())
		r.drop(0.3)
		for {
			more, err := r.log.Rewrite(Gap{}, r.walk, nil)
			require.NoError(t, err)
			if !more {
				break
			}
		}
	}
	r.check()
	var live int64
	for _, one := range r.needed {
		live += recordBytes + int64(len(one.Value))
	}
	require.Less(t, r.log.Bytes(), 2*live+2*r.options().Bytes)
	names, err := r.fs.List("log")
	require.NoError(t, err)
	require.Less(t, len(names), 10+int(4*live/r.options().Bytes))
	require.NoError(t, r.log.RewriteAll(r.walk, func(int64) error { return nil }))
	r.check()
}

// A reader that began before a rewrite goes on to find what was needed then.
func TestReader_OutlivesARewrite(t *testing.T) {
	r := newRig(t, 3)
	r.append(200)
	require.NoError(t, r.log.Flush())
	old := r.needed
	read := r.log.NewReader()
	r.needed = slices.Clone(old)
	r.drop(0.9)
	more, err := r.log.Rewrite(Gap{}, r.walk, nil)
	require.NoError(t, err)
	require.True(t, more)
	for _, want := range old {
		r.same(read, want)
	}
	before, err := r.fs.List("log")
	require.NoError(t, err)
	require.NoError(t, read.Close())
	_, err = r.log.Rewrite(Gap{}, r.walk, nil)
	require.NoError(t, err)
	after, err := r.fs.List("log")
	require.NoError(t, err)
	require.Less(t, len(after), len(before), "the replaced segments are deleted after their last reader has ended")
	r.check()
}

// Each flipped bit is met by a read, by Verify or by Open, with the name of the file, or changes nothing.
func TestLog_FlippedBitsAreFound(t *testing.T) {
	r := newRig(t, 5)
	r.append(60)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Close(true))
	names, err := r.fs.List("log")
	require.NoError(t, err)
	whole := r.fs
	for range 120 {
		name := "log/" + names[r.random.IntN(len(names))]
		info, err := whole.Stat(name)
		require.NoError(t, err)
		r.fs = whole.KillImage()
		require.NoError(t, r.fs.Flip(name, r.random.Int64N(info.Size()), 1<<r.random.IntN(8)))
		l := New(r.options())
		if err := l.Open(r.newest); err != nil {
			require.ErrorContains(t, err, name)
			continue
		}
		read := l.NewReader()
		var damage *DamageError
		for _, want := range r.needed {
			got, err := read.Read(want.Revision)
			if err != nil {
				require.ErrorAs(t, err, &damage)
				require.Equal(t, name, damage.Path)
				break
			}
			require.True(t, bytes.Equal(want.Value, got.Value))
		}
		require.NoError(t, read.Close())
		if damage != nil {
			require.ErrorContains(t, Verify(r.fs, name, nil), name)
		}
		require.NoError(t, l.Close(true))
	}
}

func TestLog_AFailedSyncIsFinal(t *testing.T) {
	r := newRig(t, 9)
	r.append(3)
	fail := true
	r.fs.Inject(func(op disk.Op, path string) error {
		if fail && op == disk.OpSync && strings.Contains(path, Suffix) {
			return fmt.Errorf("no sync of %s", path)
		}
		return nil
	})
	require.ErrorContains(t, r.log.Flush(), "no sync")
	fail = false
	require.ErrorContains(t, r.log.Flush(), "no sync")
}

func TestLog_LinkHasWhatWasFlushed(t *testing.T) {
	r := newRig(t, 11)
	r.append(100)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.fs.MkdirAll("copy", 0o700))
	require.NoError(t, r.log.Link("copy", func() error { return nil }))
	r.log.Append([]Record{{Revision: Revision{r.main + 1, 0}, Value: []byte("later")}})
	require.NoError(t, r.log.Flush())
	names, err := r.fs.List("copy")
	require.NoError(t, err)
	for _, name := range names {
		require.NoError(t, Verify(r.fs, "copy/"+name, nil))
	}
	o := r.options()
	o.Dir, o.ReadOnly = "copy", true
	copied := New(o)
	require.NoError(t, copied.Open(r.newest))
	r.log = copied
	r.check()
}

func TestLog_Adopt(t *testing.T) {
	r := newRig(t, 13)
	r.append(50)
	old := r.needed
	r.needed = nil
	r.log = New(r.options())
	r.append(10)
	require.NoError(t, r.log.Flush())
	require.NoError(t, r.log.Adopt(old[0].Revision.Main, func(add func(*Record) error) (int64, error) {
		for i := range old {
			if err := add(&old[i]); err != nil {
				return 0, err
			}
		}
		return old[len(old)-1].Revision.Main + 1, nil
	}))
	r.needed = append(old, r.needed...)
	r.check()
	require.NoError(t, r.log.Close(true))
	r.open()
	r.check()
}

// A segment with one small record has no garbage, and is not replaced again and again.
func TestLog_RewriteEndsWithASmallRecord(t *testing.T) {
	r := newRig(t, 17)
	for main := int64(1); main <= 3; main++ {
		one := Record{Revision: Revision{Main: main}, Tombstone: true, Value: []byte("k")}
		r.log.Append([]Record{one})
		r.needed = append(r.needed, one)
	}
	r.main = 3
	require.NoError(t, r.log.Flush())
	r.log.Drop([]Dropped{{r.needed[0].Revision, 1}, {r.needed[1].Revision, 1}})
	r.needed = r.needed[2:]
	require.NoError(t, r.log.Seal())
	more, err := r.log.Rewrite(Gap{}, r.walk, nil)
	require.NoError(t, err)
	require.True(t, more)
	more, err = r.log.Rewrite(Gap{}, r.walk, nil)
	require.NoError(t, err)
	require.False(t, more)
	r.check()
}
