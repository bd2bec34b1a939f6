package bolt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

type content map[string]map[string]string

func (c content) write(w *Writer) error {
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if err := w.Bucket(name); err != nil {
			return err
		}
		for _, key := range slices.Sorted(maps.Keys(c[name])) {
			if err := w.Put([]byte(key), []byte(c[name][key])); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c content) file(t testing.TB) []byte {
	t.Helper()
	plan, err := NewPlan(c.write)
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, Write(&b, plan, c.write))
	require.Equal(t, plan.Bytes(), int64(b.Len()))
	return b.Bytes()
}

func read(t testing.TB, file []byte) content {
	t.Helper()
	f, err := Open(bytes.NewReader(file), int64(len(file)))
	require.NoError(t, err)
	c := content{}
	require.NoError(t, f.Buckets(func(name []byte) error {
		c[string(name)] = map[string]string{}
		return nil
	}))
	for name, keys := range c {
		found, err := f.ForEach(name, func(key, value []byte) error {
			keys[string(key)] = string(value)
			return nil
		})
		require.NoError(t, err)
		require.True(t, found)
	}
	return c
}

// contents are of all shapes: without buckets, without keys, with trees of several
// levels, with keys and values that are longer than a page.
func contents() map[string]content {
	rng := rand.New(rand.NewPCG(1, 2))
	many, long := map[string]string{}, map[string]string{}
	for i := range 50_000 {
		many[string(binary.BigEndian.AppendUint64(nil, uint64(i)))] = fmt.Sprint("value ", i)
	}
	for range 300 {
		key := make([]byte, 1+rng.IntN(9000))
		for i := range key {
			key[i] = byte(rng.Uint32())
		}
		long[string(key)] = string(make([]byte, rng.IntN(20_000)))
	}
	return map[string]content{
		"nothing":     {},
		"no keys":     {"a": {}, "b": {}},
		"one key":     {"a": {"k": "v"}},
		"empty value": {"a": {"k": ""}, "b": {}, "c": {"k": "v", "l": ""}},
		"many keys":   {"a": {"1": "2"}, "many": many, "z": {"3": "4"}},
		"long keys":   {"long": long},
	}
}

func TestWrite_IsReadByTheLibrary(t *testing.T) {
	for name, c := range contents() {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "db")
			require.NoError(t, os.WriteFile(path, c.file(t), 0o600))
			db, err := bbolt.Open(path, 0o600, nil)
			require.NoError(t, err)
			defer db.Close()
			got := content{}
			require.NoError(t, db.View(func(tx *bbolt.Tx) error {
				for err := range tx.Check() {
					t.Error(err)
				}
				return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
					keys := map[string]string{}
					got[string(name)] = keys
					return b.ForEach(func(k, v []byte) error {
						keys[string(k)] = string(v)
						return nil
					})
				})
			}))
			require.Equal(t, c, got)
			require.NoError(t, db.Update(func(tx *bbolt.Tx) error { // it can be changed, too
				b, err := tx.CreateBucketIfNotExists([]byte("a"))
				if err != nil {
					return err
				}
				for i := range 1000 {
					if err := b.Put(fmt.Appendf(nil, "new %d", i), make([]byte, 100)); err != nil {
						return err
					}
				}
				return nil
			}))
			require.NoError(t, db.View(func(tx *bbolt.Tx) error {
				for err := range tx.Check() {
					t.Error(err)
				}
				return nil
			}))
		})
	}
}

func TestOpen_ReadsWhatWriteHasWritten(t *testing.T) {
	for name, c := range contents() {
		t.Run(name, func(t *testing.T) { require.Equal(t, c, read(t, c.file(t))) })
	}
}

func TestOpen_ReadsFilesOfTheLibrary(t *testing.T) {
	for name, c := range contents() {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "db")
			db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true, PageSize: 8192})
			require.NoError(t, err)
			for bucket, keys := range c {
				require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
					b, err := tx.CreateBucket([]byte(bucket))
					for _, k := range slices.Sorted(maps.Keys(keys)) { // in another order, a transaction takes quadratic time
						if err == nil {
							err = b.Put([]byte(k), []byte(keys[k]))
						}
					}
					return err
				}))
			}
			require.NoError(t, db.Close())
			file, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, c, read(t, file))
		})
	}
}

func TestWrite_RefusesKeysOutOfOrder(t *testing.T) {
	for name, add := range map[string]func(*Writer) error{
		"a key twice":      func(w *Writer) error { _ = w.Put([]byte("a"), nil); return w.Put([]byte("a"), nil) },
		"a lesser key":     func(w *Writer) error { _ = w.Put([]byte("b"), nil); return w.Put([]byte("a"), nil) },
		"an empty key":     func(w *Writer) error { return w.Put(nil, nil) },
		"a lesser bucket":  func(w *Writer) error { return w.Bucket("a") },
		"the same bucket":  func(w *Writer) error { return w.Bucket("b") },
		"an error earlier": func(w *Writer) error { _ = w.Put(nil, nil); return w.Bucket("c") },
	} {
		_, err := NewPlan(func(w *Writer) error {
			require.NoError(t, w.Bucket("b"))
			return add(w)
		})
		require.Error(t, err, name)
	}
}

func TestWrite_RefusesContentThatHasChanged(t *testing.T) {
	plan, err := NewPlan(content{"a": {"k": "v"}}.write)
	require.NoError(t, err)
	require.Error(t, Write(&bytes.Buffer{}, plan, content{"a": {"k": string(make([]byte, 5000))}}.write))
}

// The number of pages bounds all reads, and ends a walk in a circle.
func TestOpen_BoundsTheNumberOfPages(t *testing.T) {
	file := content{"a": {"k": "v"}}.file(t)
	for id := range uint64(2) {
		m := meta{pageSize: pageSize, root: 3, freelist: 2, pages: 1 << 63, txid: id}
		m.append(file[:id*pageSize+pageHeaderBytes])
	}
	_, err := Open(bytes.NewReader(file), int64(len(file)))
	require.ErrorContains(t, err, "cut off")
}

// A damaged file returns an error or other content. It causes no panic, and takes little
// memory.
func TestOpen_TakesNoValueForAMetaPage(t *testing.T) {
	value := bytes.Repeat([]byte("v"), 2*maxPageSize)
	begin := bytes.Index(content{"key": {"k": string(value)}}.file(t), value)
	forged := meta{pageSize: maxPageSize, root: 2, pages: 3, txid: 2}
	copy(value[maxPageSize+pageHeaderBytes-begin:], forged.append(nil))
	want := content{"key": {"k": string(value)}}
	file := want.file(t)
	for range 2 {
		f, err := Open(bytes.NewReader(file), int64(len(file)))
		require.NoError(t, err)
		require.EqualValues(t, pageSize, f.meta.pageSize)
		require.Equal(t, want, read(t, file))
		clear(file[:pageSize]) // the second meta page is enough
	}
}

func FuzzOpen(f *testing.F) {
	c := content{"a": {"k": "v"}, "b": {"1": string(make([]byte, 5000)), "2": "x"}}
	f.Add(c.file(f), uint32(0), byte(0))
	f.Add(c.file(f), uint32(3*pageSize+20), byte(0xff))
	f.Fuzz(func(_ *testing.T, file []byte, at uint32, change byte) {
		if len(file) > 0 {
			file = bytes.Clone(file)
			file[int(at)%len(file)] ^= change
		}
		db, err := Open(bytes.NewReader(file), int64(len(file)))
		if err != nil {
			return
		}
		budget := 1 << 20
		_ = db.Buckets(func(name []byte) error {
			_, _ = db.ForEach(string(name), func(_, _ []byte) error {
				if budget--; budget < 0 {
					return errPage
				}
				return nil
			})
			if budget < 0 {
				return errPage
			}
			return nil
		})
	})
}

// records returns a bucket of n keys with the given sizes.
func records(n, keyBytes, valueBytes int) content {
	keys, value := map[string]string{}, string(make([]byte, valueBytes))
	for i := range n {
		keys[fmt.Sprintf("%0*d", keyBytes, i)] = value
	}
	return content{"key": keys}
}

// The 248 records fill 124 leaves, one more than fit into a branch page.
func TestWrite_LetsTheLibraryDeleteTheLastKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	require.NoError(t, os.WriteFile(path, records(248, 17, 2000).file(t), 0o600))
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("key")).Delete(fmt.Appendf(nil, "%017d", 247))
	}))
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		return nil
	}))
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, records(247, 17, 2000), read(t, file))
}

// bbolt panics when it rebalances the only child of a branch page.
func TestWrite_GivesEachBranchTwoChildren(t *testing.T) {
	check := func(t *testing.T, c content) {
		t.Helper()
		file := c.file(t)
		for at := firstPage * pageSize; at < len(file); at += pageSize * (1 + int(native.Uint32(file[at+12:]))) {
			if native.Uint16(file[at+8:]) == branchPage {
				require.GreaterOrEqual(t, int(native.Uint16(file[at+10:])), 2, "page %d, with %d keys", at/pageSize, len(c["key"]))
			}
		}
		require.Equal(t, c, read(t, file))
	}
	for name, s := range map[string]struct{ most, keyBytes, valueBytes int }{
		"123 children per page": {250, 17, 4000},
		"4 children per page":   {130, 1000, 3000},
		"2 children per page":   {70, 2000, 2000},
		"keys above a page":     {70, 5000, 3000},
	} {
		t.Run(name, func(t *testing.T) {
			for n := range s.most {
				check(t, records(n, s.keyBytes, s.valueBytes))
			}
		})
	}
	t.Run("tree of buckets", func(t *testing.T) {
		c := content{}
		for n := range 40 {
			c[fmt.Sprintf("%02000d", n)] = map[string]string{}
			check(t, c)
		}
	})
}

// The file of values of a little more than a page, or than half a page, was twice as large as the data.
func TestWrite_AddsLittlePadding(t *testing.T) {
	const n, keyBytes = 300, 17
	for _, valueBytes := range []int{1000, 1400, 2100, 4100, 5500, 8200, 33_000} {
		c := records(n, keyBytes, valueBytes)
		file := c.file(t)
		data := n * (elementBytes + keyBytes + valueBytes)
		require.LessOrEqual(t, len(file), data*8/7+16*pageSize, "values of %d bytes", valueBytes)
		require.Equal(t, c, read(t, file))
	}
}

// Compactions of upstream's etcd delete keys all over a restored file.
func TestWrite_LetsTheLibraryThinOutLongLeaves(t *testing.T) {
	const n = 500
	want := records(n, 17, 4100)
	path := filepath.Join(t.TempDir(), "db")
	require.NoError(t, os.WriteFile(path, want.file(t), 0o600))
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	require.NoError(t, err)
	defer db.Close()
	for keys := range slices.Chunk(rand.New(rand.NewPCG(3, 4)).Perm(n)[10:], 70) {
		require.NoError(t, db.Update(func(tx *bbolt.Tx) (err error) {
			for _, i := range keys {
				key := fmt.Sprintf("%017d", i)
				delete(want["key"], key)
				err = errors.Join(err, tx.Bucket([]byte("key")).Delete([]byte(key)))
			}
			return err
		}))
		file, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, want, read(t, file))
	}
}

func TestForEach_ReusesItsBuffersForLongLeaves(t *testing.T) {
	file := records(1000, 17, 5500).file(t)
	f, err := Open(bytes.NewReader(file), int64(len(file)))
	require.NoError(t, err)
	require.Less(t, testing.AllocsPerRun(1, func() {
		_, err := f.ForEach("key", func(_, _ []byte) error { return nil })
		require.NoError(t, err)
	}), 50.0)
}

// pieces records the sizes of writes. After room bytes it fails.
type pieces struct {
	sizes []int
	room  int64
}

var errNoRoom = errors.New("no room")

func (p *pieces) Write(b []byte) (int, error) {
	if p.room -= int64(len(b)); p.room < 0 {
		return 0, errNoRoom
	}
	p.sizes = append(p.sizes, len(b))
	return len(b), nil
}

func TestWrite_CollectsPagesIntoPieces(t *testing.T) {
	c := records(10_000, 17, 100)
	plan, err := NewPlan(c.write)
	require.NoError(t, err)
	out := &pieces{room: plan.Bytes()}
	require.NoError(t, Write(out, plan, c.write))
	require.Less(t, int64(len(out.sizes)), plan.Bytes()/(8*pageSize))
	require.LessOrEqual(t, slices.Max(out.sizes), 32*pageSize)
	require.ErrorIs(t, Write(&pieces{room: plan.Bytes() - 1}, plan, c.write), errNoRoom)
}

// The library wrote the file on s390x, with pages of 1 KiB.
func TestOpen_ReadsABigEndianFile(t *testing.T) {
	file, err := os.ReadFile("testdata/s390x.db")
	require.NoError(t, err)
	require.EqualValues(t, uint32(metaMagic), binary.BigEndian.Uint32(file[pageHeaderBytes:]))
	want := content{"inline": {"k": "v"}, "tree": {}}
	for i := range 60 {
		want["tree"][fmt.Sprint(i)] = fmt.Sprint("value ", i)
	}
	require.Equal(t, want, read(t, file))
}
