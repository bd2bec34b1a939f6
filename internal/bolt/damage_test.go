package bolt

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

func TestForEach_FindsDamagedTrees(t *testing.T) {
	const leaves = 10 // their branch follows them
	for name, tc := range map[string]struct {
		damage func(firstLeaf, branch []byte)
		want   string
	}{
		"empty leaf":   {func(leaf, _ []byte) { native.PutUint16(leaf[10:], 0) }, "it is empty"},
		"empty branch": {func(_, branch []byte) { native.PutUint16(branch[10:], 0) }, "it is empty"},
		"wrong child":  {func(_, branch []byte) { native.PutUint64(branch[pageHeaderBytes+8:], firstPage+1) }, "out of order"},
		"overflow":     {func(leaf, _ []byte) { native.PutUint32(leaf[12:], leaves) }, "overlaps others"},
	} {
		t.Run(name, func(t *testing.T) {
			file := records(leaves, 8, pageSize-100).file(t)
			tc.damage(file[firstPage*pageSize:], file[(firstPage+leaves)*pageSize:])
			f, err := Open(bytes.NewReader(file), int64(len(file)))
			require.NoError(t, err)
			_, err = f.ForEach("key", func(_, _ []byte) error { return nil })
			require.ErrorContains(t, err, tc.want)
		})
	}
}

// Deletions by the library leave no tree that counts as damaged.
func TestForEach_ReadsTreesAfterDeletions(t *testing.T) {
	const keys = 1500
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, PageSize: 1024})
	require.NoError(t, err)
	defer db.Close()
	random, want := rand.New(rand.NewPCG(1, 2)), map[string]string{}
	for range 40 {
		require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte("key"))
			require.NoError(t, err)
			b.FillPercent = 0.9
			for range 1 + random.IntN(3) {
				from, deletes := random.IntN(keys), random.IntN(3) > 0
				for i := range random.IntN(keys) {
					key := fmt.Sprintf("%060d", (from+i)%keys)
					if deletes {
						delete(want, key)
						err = errors.Join(err, b.Delete([]byte(key)))
					} else {
						want[key] = string(make([]byte, 1<<random.IntN(11)))
						err = errors.Join(err, b.Put([]byte(key), []byte(want[key])))
					}
				}
			}
			return err
		}))
		file, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, content{"key": want}, read(t, file))
	}
}
