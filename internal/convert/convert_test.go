package convert

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/internal/backup"
	"etcd.alt/internal/datadir"
	"etcd.alt/internal/machine"
	"etcd.alt/internal/member"
	"etcd.alt/internal/state"
	"etcd.alt/internal/store"
	"etcd.alt/internal/upstream"
	"etcd.alt/internal/wal"
	"etcd.alt/test/sim/disk"
)

// left returns a disk with what a member of upstream 3.7.1 has left, in data/member. The files are
// cut where only zeros follow.
func left(t testing.TB, name string) *disk.FS {
	t.Helper()
	fs := disk.New()
	unpack(t, fs, name)
	return fs.CrashImage(disk.KeepAll{})
}

func unpack(t testing.TB, fs *disk.FS, name string) {
	t.Helper()
	f, err := os.Open("testdata/upstream-" + name + ".tar.gz")
	require.NoError(t, err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	require.NoError(t, err)
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		path := "data/" + strings.TrimSuffix(h.Name, "/")
		if h.Typeflag == tar.TypeDir {
			require.NoError(t, fs.MkdirAll(path, 0o700))
			continue
		}
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		const page = 4096
		content = content[:min(len(content), (len(bytes.TrimRight(content, "\x00"))/page+4)*page)]
		require.NoError(t, fs.WriteFile(path, content))
	}
}

func convert(fs *disk.FS) error {
	return FromUpstream(context.Background(), Options{FS: fs, Path: "data", Logger: zap.NewNop()})
}

// open starts the state in the directory, and applies what is committed.
func open(t testing.TB, fs *disk.FS) *state.State {
	t.Helper()
	s, err := state.Open(state.Options{
		Data: datadir.Options{
			FS: fs, Path: "data", WAL: wal.Options{Salt: 1, SegmentBytes: 1 << 20}, Store: store.Options{DisableAutomaticCompactions: true},
			Begin: func() (datadir.Beginning, error) { return datadir.Beginning{}, errors.New("there is no data") },
		},
		CacheBytes: 1 << 10, Machine: machine.Options{MaxLearners: 1, MinTTL: 2},
	})
	require.NoError(t, err)
	r := s.Data.Recovered
	rest := r.Entries[s.Data.Applied.Index-r.Prev.Index : r.HardState.GetCommit()-r.Prev.Index]
	if len(rest) > 0 {
		_, _, err = s.Apply(rest, func(uint64) bool { return false }, nil)
		require.NoError(t, err)
	}
	t.Cleanup(func() { require.NoError(t, errors.Join(s.Data.Log.Close(), s.Close())) })
	return s
}

func hash(t testing.TB, s *state.State, revision int64) uint32 {
	t.Helper()
	h, err := s.View().Keys.Hash(revision)
	require.NoError(t, err)
	return h.Hash
}

// The expected answers are those of upstream's member after a start on the same files.
func TestFromUpstream_StoppedMember(t *testing.T) {
	fs := left(t, "stopped")
	require.NoError(t, convert(fs))
	s := open(t, fs)
	require.Equal(t, store.Identity{ClusterID: 13458749882727163778, MemberID: 630301627025328946}, s.Data.Identity)
	v := s.View()
	require.EqualValues(t, 43, v.Keys.Revision)
	require.EqualValues(t, 34, v.Keys.Compacted)
	for revision, want := range map[int64]uint32{34: 1285080105, 38: 1844199975, 43: 2174887916} {
		require.Equal(t, want, hash(t, s, revision))
	}
	require.True(t, v.Auth.Enabled)
	require.EqualValues(t, 25, v.Auth.Revision)
	require.Equal(t, []string{"alice", "certonly", "root"}, v.Auth.Users())
	require.Len(t, v.Members.Members, 1)
	require.Equal(t, "a1", v.Members.Members[0].Name)
	require.Equal(t, []string{"http://127.0.0.1:45001"}, v.Members.Members[0].ClientURLs)
	require.True(t, v.Members.Alarmed(etcdserverpb.AlarmType_NOSPACE))
	require.Equal(t, "3.7.0", v.Members.Version)
	names, err := fs.List("data")
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"lock", "member", "upstream-member"}, names)
	require.NoError(t, convert(fs), "there is nothing more to do")
}

func TestFromUpstream_StopsWhenItsContextEnds(t *testing.T) {
	fs := left(t, "stopped")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := FromUpstream(ctx, Options{FS: fs, Path: "data", Logger: zap.NewNop()})
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorContains(t, err, "was stopped")
	names, err := fs.List("data")
	require.NoError(t, err)
	require.Equal(t, []string{"member"}, names)

	require.NoError(t, convert(fs))
	require.EqualValues(t, 2174887916, hash(t, open(t, fs), 43))
}

// The last writes of a killed member are in its log alone. The last entry was not committed as far
// as the log knows, and stays in the log.
func TestFromUpstream_KilledMember(t *testing.T) {
	fs := left(t, "killed")
	require.NoError(t, convert(fs))
	s := open(t, fs)
	require.EqualValues(t, 31, s.View().Applied)
	require.EqualValues(t, 32, s.Data.Recovered.Entries[len(s.Data.Recovered.Entries)-1].GetIndex())
	require.EqualValues(t, 24, s.View().Keys.Revision)
	require.Equal(t, uint32(386864627), hash(t, s, 24))
	last := s.Data.Recovered.Entries[len(s.Data.Recovered.Entries)-1:]
	_, _, err := s.Apply(last, func(uint64) bool { return false }, nil)
	require.NoError(t, err)
	require.Equal(t, uint32(1147926529), hash(t, s, 25))
	require.Equal(t, 2, s.View().Leases.Len())
}

// atomic is a power cut that keeps each change of names in all directories, or in none, as file
// systems with a journal do.
type atomic struct {
	disk.Crash
	keep bool
}

func (a atomic) Names(_ string, n int) int {
	if a.keep {
		return n
	}
	return 0
}

// endsRename reports whether a call is the second sync of the rename out of completeDir. A cut before it would leave
// both names on the simulated disk, whereas a journal commits the whole rename with the first sync.
func endsRename(op disk.Op, path string) bool {
	return op == disk.OpSyncDir && strings.HasSuffix(path, completeDir)
}

// The power is cut before a call of the disk that the conversion makes. The next start ends the
// conversion, or repeats it. The engine's own calls are left out: it ends the process when one fails.
func TestFromUpstream_PowerCut(t *testing.T) {
	cuts, old := 0, left(t, "killed")
	for at := 1; ; at++ {
		fs, calls := old.CrashImage(disk.KeepAll{}), 0
		fs.Inject(func(op disk.Op, path string) error {
			if op == disk.OpRead || op == disk.OpOpen || strings.Contains(path, "/store-1") || endsRename(op, path) && calls < at {
				return nil
			}
			if calls++; calls >= at {
				return errors.New("the power is gone")
			}
			return nil
		})
		err := convert(fs)
		if err == nil {
			break
		}
		cuts++
		fs.Inject(nil)
		for _, keep := range []bool{true, false} {
			t.Run(fmt.Sprintf("at call %d, names kept: %v", at, keep), func(t *testing.T) {
				after := fs.CrashImage(atomic{disk.Random(uint64(at)), keep})
				require.NoError(t, convert(after))
				require.Equal(t, uint32(386864627), hash(t, open(t, after), 24))
			})
		}
	}
	require.Greater(t, cuts, 20)
}

// withPut returns the disk of a member with a put at index 2. The store has the put, but the commit index of the log is 1.
func withPut(t *testing.T, value []byte) *disk.FS {
	fs := disk.New()
	s, err := state.Open(state.Options{
		Data: datadir.Options{
			FS: fs, Path: "data", WAL: wal.Options{SegmentBytes: 1 << 20}, Store: store.Options{DisableAutomaticCompactions: true},
			Begin: datadir.NewCluster(1, []member.Member{{ID: 1, Name: "one", PeerURLs: []string{"http://127.0.0.1:1"}}}),
		},
		CacheBytes: 1 << 10, Machine: machine.Options{MaxLearners: 1, MinTTL: 2},
	})
	require.NoError(t, err)
	put := &etcdserverpb.InternalRaftRequest{Header: &etcdserverpb.RequestHeader{ID: 7}, Put: &etcdserverpb.PutRequest{Key: []byte("k"), Value: value}}
	data, err := put.MarshalVT()
	require.NoError(t, err)
	last := &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: proto.Uint64(2), Index: proto.Uint64(2), Data: data}
	require.NoError(t, s.Data.Log.Append(wal.Batch{Entries: []*raftpb.Entry{last}, HardState: &raftpb.HardState{Term: proto.Uint64(2), Commit: proto.Uint64(1)}}))
	require.NoError(t, s.Data.Log.Sync())
	_, _, err = s.Apply(append(s.Data.Recovered.Entries, last), func(uint64) bool { return false }, nil)
	require.NoError(t, err)
	require.NoError(t, errors.Join(s.Data.Log.Close(), s.Close()))
	return fs
}

// The power is cut when the store has an entry of which the log does not know yet that it is committed. The snapshot
// of upstream's begins behind the store, and counts only if the log says that it is committed.
func TestToUpstream_LogBehindTheStore(t *testing.T) {
	fs := withPut(t, []byte("v"))
	require.NoError(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, "3.7.0"))
	log, err := upstream.ReadLog(fs, "data/member/wal", 2)
	require.NoError(t, err)
	require.EqualValues(t, 2, log.Snapshot)
}

// withTail returns the disk of a member with an uncommitted request at index 2.
func withTail(t *testing.T, r *etcdserverpb.InternalRaftRequest) *disk.FS {
	fs := disk.New()
	d, err := datadir.Open(datadir.Options{
		FS: fs, Path: "data", WAL: wal.Options{SegmentBytes: 1 << 20}, Store: store.Options{DisableAutomaticCompactions: true},
		Begin: datadir.NewCluster(1, []member.Member{{ID: 1, Name: "one", PeerURLs: []string{"http://127.0.0.1:1"}}}),
	})
	require.NoError(t, err)
	data, err := r.MarshalVT()
	require.NoError(t, err)
	last := &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: proto.Uint64(2), Index: proto.Uint64(2), Data: data}
	require.NoError(t, d.Log.Append(wal.Batch{Entries: []*raftpb.Entry{last}, HardState: &raftpb.HardState{Term: proto.Uint64(2), Commit: proto.Uint64(1)}}))
	require.NoError(t, errors.Join(d.Log.Sync(), d.Log.Close(), d.Close()))
	t.Run("apply the first entry", func(t *testing.T) { open(t, fs) })
	return fs
}

// The last member of a stopping cluster still leads, and proposes checkpoints that are never committed.
func TestToUpstream_GivesACheckpointInTheTailTheFullTTL(t *testing.T) {
	for _, target := range []string{"3.7.0", "3.4.0"} {
		fs := withTail(t, &etcdserverpb.InternalRaftRequest{LeaseCheckpoint: &etcdserverpb.LeaseCheckpointRequest{
			Checkpoints: []*etcdserverpb.LeaseCheckpoint{{ID: 7, Remaining_TTL: 3}},
		}})
		require.NoError(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, target))
		log, err := upstream.ReadLog(fs, "data/member/wal", 1)
		require.NoError(t, err)
		var r etcdserverpb.InternalRaftRequest
		require.NoError(t, r.UnmarshalVT(log.Entries[len(log.Entries)-1].GetData()))
		require.EqualValues(t, 7, r.LeaseCheckpoint.Checkpoints[0].ID)
		require.Zero(t, r.LeaseCheckpoint.Checkpoints[0].Remaining_TTL)
	}
}

func TestToUpstream_RefusesARequestInTheTailForAnOlderVersion(t *testing.T) {
	fs := withTail(t, &etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("k")}})
	require.ErrorContains(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, "3.6.0"), "entry 2 is not applied")
	core, warnings := observer.New(zap.WarnLevel)
	require.NoError(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.New(core)}, "3.7.0"))
	require.Equal(t, 1, warnings.FilterMessageSnippet("member/snap/db alone lacks").Len())
}

// The old data cannot be moved, because its folder is a mount point for example. Upstream's member goes on with it. The next
// conversion must not take the new data that the first one has made.
func TestFromUpstream_NeverTakesAnEarlierState(t *testing.T) {
	fs := left(t, "killed")
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRename && strings.HasSuffix(path, upstreamDir) {
			return syscall.EBUSY
		}
		return nil
	})
	require.ErrorIs(t, convert(fs), syscall.EBUSY)
	fs.Inject(nil)
	require.NoError(t, fs.RemoveAll("data/member"))
	unpack(t, fs, "stopped")
	require.NoError(t, convert(fs))
	require.EqualValues(t, 43, open(t, fs).View().Keys.Revision)
}

// A second conversion that finds the data locked leaves the files of the first one alone.
func TestFromUpstream_LeavesAnotherConversionAlone(t *testing.T) {
	fs := left(t, "killed")
	files := []string{"data/converting/member", "data/converted/member"}
	for _, path := range files {
		require.NoError(t, fs.MkdirAll(path, 0o700))
	}
	o := Options{FS: fs, Path: "data", Logger: zap.NewNop(), Lock: func(string) (io.Closer, error) { return nil, syscall.EWOULDBLOCK }}
	require.ErrorIs(t, FromUpstream(t.Context(), o), syscall.EWOULDBLOCK)
	for _, path := range files {
		_, err := fs.Stat(path)
		require.NoError(t, err)
	}
}

// A conversion was cut short before it moved the old data. Upstream's member went on with that, and its data was deleted
// later, to begin anew. The new member must not get the state of the conversion.
func TestFromUpstream_NeverBringsDeletedDataBack(t *testing.T) {
	fs := left(t, "killed")
	require.NoError(t, fs.MkdirAll("data/former-member", 0o700)) // from an earlier conversion
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRename && strings.HasSuffix(path, upstreamDir) {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, convert(fs), syscall.EIO)
	fs.Inject(nil)
	require.NoError(t, fs.RemoveAll("data/member"))
	require.ErrorContains(t, convert(fs), "delete data/converted")
	require.NoError(t, fs.RemoveAll("data/converted"))
	require.NoError(t, convert(fs))
	_, err := fs.Stat("data/member")
	require.ErrorIs(t, err, os.ErrNotExist)
}

// The power is cut while data is converted for upstream's etcd. The same command then ends the conversion, or repeats it.
func TestToUpstream_PowerCut(t *testing.T) {
	ours := left(t, "stopped")
	require.NoError(t, convert(ours))
	toUpstream := func(fs *disk.FS) error {
		return ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, "3.7.0")
	}
	cuts := 0
	for at := 1; ; at++ {
		fs, calls := ours.CrashImage(disk.KeepAll{}), 0
		fs.Inject(func(op disk.Op, path string) error {
			if endsRename(op, path) && calls < at {
				return nil
			}
			if op != disk.OpRead && op != disk.OpOpen && (strings.Contains(path, "convert") || strings.HasSuffix(path, formerDir)) {
				if calls++; calls >= at {
					return errors.New("the power is gone")
				}
			}
			return nil
		})
		if toUpstream(fs) == nil {
			break
		}
		cuts++
		fs.Inject(nil)
		after := fs.CrashImage(atomic{disk.Random(uint64(at)), at%2 == 0})
		require.NoError(t, toUpstream(after), "at call %d", at)
		file, err := backup.Open(after, "data/member/snap/db")
		require.NoError(t, err)
		h, err := file.HashKV(43)
		require.NoError(t, errors.Join(err, file.Close()))
		require.Equal(t, uint32(2174887916), h.Hash)
	}
	require.Greater(t, cuts, 10)
}

func TestToUpstream_RefusesDataThatWasConvertedForALaterVersion(t *testing.T) {
	fs := left(t, "stopped")
	require.NoError(t, convert(fs))
	o := Options{FS: fs, Path: "data", Logger: zap.NewNop()}
	require.NoError(t, ToUpstream(o, "3.6.0"))
	require.NoError(t, ToUpstream(o, "3.7.0"))
	require.ErrorContains(t, ToUpstream(o, "3.4.0"), "etcd 3.6, which 3.4 refuses: run etcdutl migrate without --to-upstream")
	require.NoError(t, convert(fs))
	require.NoError(t, ToUpstream(o, "3.4.0"))
	require.NoError(t, ToUpstream(o, "3.4.0"))
}

// The conversion ends between its two renames. Upstream's etcd then starts, finds no data, and begins anew.
func TestConversion_RefusesDataThatWasCreatedInItsMiddle(t *testing.T) {
	fs := left(t, "stopped")
	require.NoError(t, convert(fs))
	o := Options{FS: fs, Path: "data", Logger: zap.NewNop()}
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRename && strings.HasSuffix(path, "data/member") {
			return errors.New("the power is gone")
		}
		return nil
	})
	require.Error(t, ToUpstream(o, "3.7.0"))
	fs.Inject(nil)
	require.NoError(t, fs.MkdirAll("data/member/snap", 0o700))
	require.NoError(t, fs.WriteFile("data/member/snap/db", make([]byte, 100)))
	require.ErrorContains(t, ToUpstream(o, "3.7.0"), "move data/member away to finish the conversion")
	require.ErrorContains(t, convert(fs), "move data/member away to finish the conversion")

	require.NoError(t, fs.Rename("data/member", "data/empty"))
	require.NoError(t, convert(fs))
	require.EqualValues(t, 43, open(t, fs).View().Keys.Revision)
}

// A conversion for upstream's etcd was killed, and the member starts again. It goes on, and the files of the conversion are gone.
func TestToUpstream_KilledBeforeTheMemberGoesOn(t *testing.T) {
	fs := left(t, "stopped")
	require.NoError(t, convert(fs))
	for _, dir := range []string{"data/converting/member/snap", "data/converted/member/snap"} {
		require.NoError(t, fs.MkdirAll(dir, 0o700))
		require.NoError(t, fs.WriteFile(dir+"/db", make([]byte, 100)))
	}
	require.NoError(t, convert(fs))
	names, err := fs.List("data")
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"lock", "member", "upstream-member"}, names)
	require.EqualValues(t, 43, open(t, fs).View().Keys.Revision)
}

func TestFromUpstream_LeavesWhatItCannotConvert(t *testing.T) {
	fs := left(t, "killed")
	require.NoError(t, fs.Flip("data/member/wal/0000000000000000-0000000000000000.wal", 100, 1))
	err := convert(fs)
	require.ErrorContains(t, err, "0000000000000000-0000000000000000.wal: the record at byte 80 is damaged")
	names, err := fs.List("data")
	require.NoError(t, err)
	require.Equal(t, []string{"member"}, names)
}

// Upstream 3.4 advances the index in the database, and leaves the term as ToUpstream wrote it.
func TestFromUpstream_PrefersTheTermOfTheLog(t *testing.T) {
	t.Run("a later term", func(t *testing.T) { convertWithTerm(t, 5, 0) })
	t.Run("an earlier term, and a commit that was not synced", func(t *testing.T) { convertWithTerm(t, 1, 1) })
}

// convertWithTerm converts a database with the term 2. The log has its last entry with another term, and a commit index that is
// lower than that entry by uncommitted.
func convertWithTerm(t *testing.T, term, uncommitted uint64) {
	fs := left(t, "stopped")
	require.NoError(t, convert(fs))
	require.NoError(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, "3.4.0"))
	const dir = "data/member/wal"
	log, err := upstream.ReadLog(fs, dir, math.MaxUint64)
	require.NoError(t, err)
	index := log.Snapshot
	log, err = upstream.ReadLog(fs, dir, index)
	require.NoError(t, err)
	require.EqualValues(t, 2, log.Term, "the term that was also written to the database")

	log.Entries = []*raftpb.Entry{{Index: &index, Term: &term}}
	log.HardState.Term, log.HardState.Commit = &term, new(index-uncommitted)
	require.NoError(t, upstream.WriteLog(fs, dir, log, &raftpb.SnapshotMetadata{Index: new(index - 1), Term: proto.Uint64(1)}))
	require.NoError(t, convert(fs))
	d := open(t, fs).Data
	require.Equal(t, term, d.Applied.Term)
	require.Equal(t, wal.Position{Index: index, Term: term}, d.Recovered.Prev)
}

// The folder of an earlier conversion in the same direction does not show that this conversion has moved the old data.
func TestToUpstream_NeverBringsDeletedDataBack(t *testing.T) {
	fs := left(t, "stopped")
	require.NoError(t, convert(fs))
	require.NoError(t, fs.MkdirAll("data/former-member", 0o700))
	fs.Inject(func(op disk.Op, path string) error {
		if op == disk.OpRename && path == "data/former-member-2" {
			return syscall.EIO
		}
		return nil
	})
	o := Options{FS: fs, Path: "data", Logger: zap.NewNop()}
	require.ErrorIs(t, ToUpstream(o, "3.7.0"), syscall.EIO)
	fs.Inject(nil)
	require.NoError(t, fs.RemoveAll("data/member"))
	require.ErrorContains(t, ToUpstream(o, "3.7.0"), "is gone: delete data/converted")
	require.ErrorContains(t, convert(fs), "is gone: delete data/converted")
}

// Earlier versions did not record the name for the old data. The operator must decide whether their new data is current.
func TestFromUpstream_RefusesConvertedDataWithoutARecord(t *testing.T) {
	fs := left(t, "stopped")
	require.NoError(t, convert(fs))
	require.NoError(t, fs.MkdirAll("data/converted", 0o700))
	require.NoError(t, fs.Rename("data/member", "data/converted/member"))
	require.ErrorContains(t, convert(fs), "move data/converted/member to data/member")
	require.NoError(t, fs.Rename("data/converted/member", "data/member"))
	require.NoError(t, convert(fs))
	require.EqualValues(t, 43, open(t, fs).View().Keys.Revision)
}

// The database has the term 2, and its last entry is not in the log.
func TestFromUpstream_RefusesAnUnknownTerm(t *testing.T) {
	for _, c := range []struct {
		version  string
		hardTerm uint64
		refused  bool
	}{{"3.4.0", 5, true}, {"3.7.0", 5, false}, {"3.7.0", 1, true}} {
		fs := left(t, "stopped")
		require.NoError(t, convert(fs))
		require.NoError(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, c.version))
		short := &upstream.Log{ClusterID: 1, MemberID: 1, HardState: &raftpb.HardState{Term: &c.hardTerm}}
		require.NoError(t, upstream.WriteLog(fs, "data/member/wal", short, nil))
		if err := convert(fs); c.refused {
			require.ErrorContains(t, err, advice, c)
		} else {
			require.NoError(t, err)
			require.EqualValues(t, 2, open(t, fs).Data.Applied.Term)
		}
	}
}

// countOps counts the operations of one kind on paths that contain part.
func countOps(fs *disk.FS, kind disk.Op, part string) (count func() int) {
	var mu sync.Mutex
	n := 0
	fs.Inject(func(op disk.Op, path string) error {
		mu.Lock()
		defer mu.Unlock()
		if op == kind && strings.Contains(path, part) {
			n++
		}
		return nil
	})
	return func() int {
		mu.Lock()
		defer mu.Unlock()
		return n
	}
}

func TestToUpstream_RefusesBeforeItWritesTheDatabase(t *testing.T) {
	fs := withTail(t, &etcdserverpb.InternalRaftRequest{Put: &etcdserverpb.PutRequest{Key: []byte("k")}})
	writes := countOps(fs, disk.OpWrite, databaseFile)
	require.ErrorContains(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, "3.6.0"), "entry 2 is not applied")
	require.Zero(t, writes())
}

func TestFromUpstream_RefusesBeforeItWritesRecords(t *testing.T) {
	plain, err := (&etcdserverpb.InternalRaftRequest{AuthUserAdd: &etcdserverpb.AuthUserAddRequest{Name: "u", Password: "p"}}).MarshalVT()
	require.NoError(t, err)
	term := proto.Uint64(2)
	for reason, entries := range map[string][]*raftpb.Entry{
		"the log lacks entry 2":  nil,
		"entry 3 has a password": {{Index: proto.Uint64(2), Term: term}, {Index: proto.Uint64(3), Term: term, Data: plain}},
	} {
		fs := withPut(t, make([]byte, 1<<20)) // more than one batch
		require.NoError(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, "3.4.0"))
		log := &upstream.Log{ClusterID: 1, MemberID: 1, Entries: entries, HardState: &raftpb.HardState{Term: term}}
		require.NoError(t, upstream.WriteLog(fs, "data/member/wal", log, &raftpb.SnapshotMetadata{Index: proto.Uint64(1), Term: proto.Uint64(1)}))
		writes := countOps(fs, disk.OpWrite, ".seg")
		require.ErrorContains(t, convert(fs), reason)
		require.Zero(t, writes(), reason)
	}
}

// forUpstream converts the data on a disk for upstream 3.7, and returns the disk.
func forUpstream(t *testing.T, fs *disk.FS) *disk.FS {
	require.NoError(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, "3.7.0"))
	return fs
}

// The log of upstream has all entries since its last snapshot, and may be larger than the database.
func TestFromUpstream_ReadsTheLogOnce(t *testing.T) {
	fs := forUpstream(t, withPut(t, nil))
	opened := countOps(fs, disk.OpOpen, "data/member/wal/0000000000000000-0000000000000000.wal")
	require.NoError(t, convert(fs))
	require.Equal(t, 1, opened())
}

// The member has stopped before it installed the database of the leader.
func TestFromUpstream_UsesAReceivedDatabase(t *testing.T) {
	older, err := forUpstream(t, withTail(t, &etcdserverpb.InternalRaftRequest{})).ReadFile("data/member/snap/db")
	require.NoError(t, err)
	for _, later := range []int{0, 1} {
		fs := forUpstream(t, withPut(t, nil))
		log, err := upstream.ReadLog(fs, "data/member/wal", math.MaxUint64)
		require.NoError(t, err)
		index, term := log.Snapshot, log.HardState.Term
		log.Entries = []*raftpb.Entry{{Index: new(index + 1), Term: term, Data: make([]byte, 2048)}}[:later]
		require.NoError(t, upstream.WriteLog(fs, "data/member/wal", log, &raftpb.SnapshotMetadata{Index: &index, Term: term}))
		require.NoError(t, fs.Rename("data/member/snap/db", "received"))
		require.NoError(t, fs.WriteFile("data/member/snap/db", older))
		require.ErrorContains(t, convert(fs), fmt.Sprintf("the log needs one up to entry %d", index))

		require.NoError(t, fs.Rename("received", fmt.Sprintf("data/member/snap/%016x.snap.db", index)))
		opened := 0
		fs.Inject(func(op disk.Op, path string) error {
			if op == disk.OpOpen && strings.HasSuffix(path, ".wal") {
				if opened++; opened == 2 {
					return syscall.EIO
				}
			}
			return nil
		})
		require.ErrorIs(t, convert(fs), syscall.EIO, "the gap before the received database must not hide this error")
		require.NoError(t, convert(fs))
		s := open(t, fs)
		require.EqualValues(t, 2, s.View().Keys.Revision)
		require.Len(t, s.Data.Recovered.Entries, later)
	}
}

// withLog returns upstream's data for a version, and the last entry of its database, which has the term 2. The log has
// entries with the given terms from that entry on, and has not committed them. The member has voted in hardTerm.
func withLog(t *testing.T, version string, hardTerm uint64, terms ...uint64) (*disk.FS, uint64) {
	fs := left(t, "stopped")
	require.NoError(t, convert(fs))
	require.NoError(t, ToUpstream(Options{FS: fs, Path: "data", Logger: zap.NewNop()}, version))
	log, err := upstream.ReadLog(fs, "data/member/wal", math.MaxUint64)
	require.NoError(t, err)
	index := log.Snapshot
	for i, term := range terms {
		log.Entries = append(log.Entries, &raftpb.Entry{Index: new(index + uint64(i)), Term: &term})
	}
	log.HardState = &raftpb.HardState{Term: &hardTerm, Vote: &log.MemberID, Commit: new(index - 1)}
	require.NoError(t, upstream.WriteLog(fs, "data/member/wal", log, &raftpb.SnapshotMetadata{Index: new(index - 1), Term: proto.Uint64(1)}))
	return fs, index
}

// A power cut has kept the entries of a new term, but not the HardState at the end of the same write.
func TestFromUpstream_RaisesTheTermToThatOfTheLog(t *testing.T) {
	for name, c := range map[string]struct {
		hardTerm uint64
		terms    []uint64
		voted    bool
	}{
		"a later entry":             {2, []uint64{2, 3}, false},
		"the entry of the database": {1, []uint64{2}, false},
		"the same term":             {3, []uint64{2, 3}, true},
	} {
		t.Run(name, func(t *testing.T) {
			fs, _ := withLog(t, "3.7.0", c.hardTerm, c.terms...)
			require.NoError(t, convert(fs))
			r := open(t, fs).Data.Recovered
			require.Len(t, r.Entries, len(c.terms)-1)
			require.Equal(t, c.terms[len(c.terms)-1], r.HardState.GetTerm())
			require.Equal(t, c.voted, r.HardState.GetVote() != 0)
		})
	}
}

// A leader of term 2 has replaced entries of term 1. A power cut has kept the new entry in the database, but not in the log.
func TestFromUpstream_DiscardsReplacedEntries(t *testing.T) {
	t.Run("the log has the new term", func(t *testing.T) {
		fs, index := withLog(t, "3.5.0", 2, 1, 1)
		require.NoError(t, convert(fs))
		require.Equal(t, wal.Position{Index: index, Term: 2}, open(t, fs).Data.Log.Last())
	})
	t.Run("the log lacks the new term", func(t *testing.T) {
		fs, _ := withLog(t, "3.5.0", 1, 1, 1)
		require.ErrorContains(t, convert(fs), advice)
	})
	t.Run("the term of 3.4 may be of another cluster", func(t *testing.T) {
		fs, index := withLog(t, "3.4.0", 1, 1, 1)
		require.NoError(t, convert(fs))
		require.Equal(t, wal.Position{Index: index + 1, Term: 1}, open(t, fs).Data.Log.Last())
	})
}
