package segment

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// The oldest segment has one record of garbage, and its replacement does not fit at first.
func TestRewriteAll_MakesRoomForLargeReplacements(t *testing.T) {
	r := newRig(t, 83)
	r.fill(1000)
	r.log.Drop([]Dropped{{r.needed[0].Revision, len(r.needed[0].Value)}})
	dense := slices.Clone(r.needed[1:100])
	r.needed = r.needed[100:]
	r.drop(0.9)
	r.needed = append(dense, r.needed...)
	require.NoError(t, r.log.Seal())
	r.fs.SetCapacity(r.fs.Used() + 20<<10)
	require.NoError(t, r.log.RewriteAll(r.walk, func(bytes int64) error {
		if bytes > r.log.Room() {
			return errors.New("no room")
		}
		return nil
	}))
	require.Less(t, r.log.Bytes(), int64(len(r.needed))*1100)
	r.check()
}

func TestRewriteAll_DoesNotFillTheDiskBesideASnapshot(t *testing.T) {
	for name, tc := range map[string]struct {
		free           int64
		shared, little bool
		want           error
	}{
		"no snapshot":        {free: 500 << 10, little: true},
		"room for all":       {free: 5 << 20, shared: true},
		"room for some":      {free: 500 << 10, shared: true, want: ErrShared},
		"writes are refused": {free: 5 << 20, shared: true, little: true, want: ErrShared},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 89)
			r.fill(1000)
			r.drop(0.2)
			r.log.o.Shared, r.log.o.LittleSpace = func() bool { return tc.shared }, func() bool { return tc.little }
			r.fs.SetCapacity(r.fs.Used() + tc.free)
			before := r.log.Bytes()
			require.ErrorIs(t, r.log.RewriteAll(r.walk, func(int64) error { return nil }), tc.want)
			require.Equal(t, tc.want == nil, r.log.Bytes() < before)
			r.check()
		})
	}
}
