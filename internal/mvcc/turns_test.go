package mvcc

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/colddisk"
)

// A piece has 10 of the scattered objects, so a window ends within a piece.
const scatteredObjects, scatteredBytes = 600, 6400

// scatteredView returns a view without a cache. The objects from the key "k" on share no page of the disk.
func scatteredView(t *testing.T) (*View, *colddisk.FS) {
	fs := colddisk.New(vfs.NewMem())
	s := open(t, fs)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	u, err := Load(s, 1, 1)
	require.NoError(t, err)
	for i := range scatteredObjects {
		key := fmt.Appendf(nil, "k%03d", i*7%scatteredObjects)
		u.Put(key, bytes.Repeat(key, scatteredBytes/len(key)), 0)
		u.Put([]byte("filler"), make([]byte, 20<<10), 0)
		u.End()
	}
	view := commit(t, s, u)
	require.NoError(t, s.Flush())
	return view, fs
}

// collected is an Output that keeps the message.
type collected []byte

func (*collected) Buffer(n int) ([]byte, error) { return make([]byte, 0, n), nil }

func (c *collected) Send(b []byte) error {
	*c = append(*c, b...)
	return nil
}

func writeListing(t *testing.T, v *View, r *pb.RangeRequest) (message collected) {
	l, err := v.List(r, 1<<20)
	require.NoError(t, err)
	defer l.Close()
	require.NoError(t, l.Pin(false))
	require.NoError(t, l.WriteFields(2, &message))
	require.Len(t, message, l.Size)
	return message
}

func TestListing_ReadsAheadOnlyIfItIsAlone(t *testing.T) {
	view, fs := scatteredView(t)
	const page, pieces = 480, 48
	for name, r := range map[string]*pb.RangeRequest{
		"a limit":    {Key: []byte("k"), RangeEnd: []byte{0}, Limit: page},
		"an end":     {Key: []byte("k050"), RangeEnd: []byte("k530")},
		"descending": {Key: []byte("k"), RangeEnd: []byte("l"), Limit: page, SortOrder: pb.RangeRequest_DESCEND},
	} {
		t.Run(name, func(t *testing.T) {
			fs.Evict()
			view.keyspace.turns <- struct{}{}
			want := writeListing(t, view, r)
			<-view.keyspace.turns
			beside := fs.Counts()
			require.Equal(t, pieces, beside.Waits, "beside another list")

			fs.Evict()
			require.Equal(t, want, writeListing(t, view, r))
			alone := fs.Counts()
			require.Equal(t, 11, alone.Waits, "the first piece, and then five at a time")
			require.Equal(t, beside.Bytes, alone.Bytes, "no other record is read")
			require.Equal(t, page, alone.Requests, "no record is requested twice")

			require.Equal(t, want, writeListing(t, view, r))
			require.Equal(t, alone, fs.Counts(), "records in memory")
		})
	}
}

func TestListing_StopsReadingAheadAtRecordsInMemory(t *testing.T) {
	view, fs := scatteredView(t)
	fs.Evict()
	writeListing(t, view, &pb.RangeRequest{Key: []byte("k010"), RangeEnd: []byte("l")})
	before := fs.Counts().Requests
	writeListing(t, view, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	require.Equal(t, 10+aheadRecords, fs.Counts().Requests-before, "one piece and one window")
}

func TestListing_EachReadsAhead(t *testing.T) {
	view, fs := scatteredView(t)
	fs.Evict()
	l, err := view.List(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}, 1<<20)
	require.NoError(t, err)
	defer l.Close()
	require.NoError(t, l.Pin(false))
	require.NoError(t, l.Each(func([]byte) error { return nil }))
	require.Less(t, fs.Counts().Waits, scatteredObjects*scatteredBytes/portionBytes, "fewer waits than portions")
	require.Equal(t, scatteredObjects, fs.Counts().Requests)
}
