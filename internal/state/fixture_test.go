package state

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/store"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// released returns a disk with a data directory of the first released version in
// "data". See testdata/README.md.
func released(t *testing.T, name string) *disk.FS {
	t.Helper()
	f, err := os.Open("testdata/released-" + name + ".tar.gz")
	require.NoError(t, err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	require.NoError(t, err)
	fs := disk.New()
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return fs.CrashImage(disk.KeepAll{})
		}
		require.NoError(t, err)
		path := strings.TrimSuffix(h.Name, "/")
		if h.Typeflag == tar.TypeDir {
			require.NoError(t, fs.MkdirAll(path, 0o700))
			continue
		}
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, fs.WriteFile(path, content))
	}
}

// start opens the state in "data", and applies the rest of the log.
func start(fs *disk.FS, log string) (*State, error) {
	s, err := Open(Options{
		Data: datadir.Options{
			FS: fs, Path: "data", Log: log, WAL: wal.Options{Salt: 1, SegmentBytes: 1 << 20},
			Store:      store.Options{DisableAutomaticCompactions: true, CacheBytes: 1 << 16, MemTableBytes: 1 << 20},
			Begin:      func() (datadir.Beginning, error) { return datadir.Beginning{}, errors.New("there is no data") },
			Background: func(do func()) { do() },
		},
		CacheBytes: 1 << 10, Machine: machine.Options{MaxLearners: 1, MinTTL: 2},
	})
	if err != nil {
		return nil, err
	}
	r := s.Data.Recovered
	if rest := r.Entries[s.Data.Applied.Index-r.Prev.Index:]; len(rest) > 0 {
		if _, _, err = s.Apply(rest, func(uint64) bool { return false }, nil); err != nil {
			return nil, errors.Join(err, stop(s))
		}
	}
	return s, nil
}

func stop(s *State) error { return errors.Join(s.Data.Log.Close(), s.Close()) }

// content returns the data that clients can read: the keys at the current and at
// the compacted revision, and the hash.
func content(s *State) (string, error) {
	var all strings.Builder
	view := s.View().Keys
	for _, revision := range []int64{0, 30} {
		res, err := view.Range(&etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision})
		if err != nil {
			return "", err
		}
		for _, kv := range res.KVs {
			fmt.Fprintf(&all, "%q\n", kv)
		}
	}
	hash, err := view.Hash(0)
	fmt.Fprintf(&all, "revision %d hash %x", view.Revision, hash.Hash)
	return all.String(), err
}
