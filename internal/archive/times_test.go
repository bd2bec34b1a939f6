package archive

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"etcd.alt/test/sim/disk"
)

func TestRestore_WithAWrongClock(t *testing.T) {
	const day = 24 * 60
	// A step is a put at a minute of the member's clock. The first one has revision 2.
	type step struct {
		minute        int
		base, restart bool // before the put
	}
	for name, c := range map[string]struct {
		steps   []step
		to, now int
		want    Restored
	}{
		"right":                       {[]step{{minute: 1}, {minute: 2}, {minute: 4}}, 3, 9, Restored{Revision: 3}},
		"ahead of the restore":        {[]step{{minute: 1}, {minute: 12}}, 9, 9, Restored{Revision: 2, Ahead: true}},
		"within the skew":             {[]step{{minute: 1}, {minute: 10}}, 9, 9, Restored{Revision: 2}},
		"restore behind":              {[]step{{minute: 1}, {minute: 5}, {minute: 1}}, 2, -day, Restored{Revision: 2, SetBack: true}},
		"ahead, behind, corrected":    {[]step{{minute: 1}, {minute: day, base: true}, {minute: -day, restart: true}, {minute: 3}}, 9, 9, Restored{Revision: 5}},
		"ahead, corrected, behind":    {[]step{{minute: 1}, {minute: day}, {minute: 3}, {minute: -day}}, 2, 9, Restored{Revision: 2, Ahead: true, SetBack: true}},
		"ahead, corrected":            {[]step{{minute: 1}, {minute: day}, {minute: 3}, {minute: 5}}, 4, 9, Restored{Revision: 4}},
		"ahead, corrected too late":   {[]step{{minute: 1}, {minute: day}, {minute: 3}}, 2, 9, Restored{Revision: 2, Ahead: true}},
		"ahead twice":                 {[]step{{minute: 1}, {minute: day}, {minute: 3}, {minute: day}, {minute: 5}}, 9, 9, Restored{Revision: 6}},
		"ahead, with a base":          {[]step{{minute: 1}, {minute: day, base: true}, {minute: day}, {minute: 3}}, 9, 9, Restored{Revision: 5}},
		"ahead, with two bases":       {[]step{{minute: 1}, {minute: day, base: true}, {minute: day + 1, base: true}, {minute: 3}}, 9, 9, Restored{Revision: 5}},
		"ahead until a restart":       {[]step{{minute: 1}, {minute: day, base: true}, {minute: day}, {minute: 3, restart: true}}, 9, 9, Restored{Revision: 5}},
		"ahead, long ago":             {[]step{{minute: 1}, {minute: day, base: true}, {minute: day}, {minute: 3}}, 9, 2 * day, Restored{Revision: 2, SetBack: true}},
		"behind":                      {[]step{{minute: 1}, {minute: -day, restart: true}, {minute: -day}, {minute: 5}}, 2, 9, Restored{Revision: 4, BeforeSetBack: 2}},
		"twice, after a restart":      {[]step{{minute: 1}, {minute: 5, base: true}, {minute: 2, restart: true}}, 3, 9, Restored{Revision: 2, SetBack: true}},
		"twice, with a base":          {[]step{{minute: 1}, {minute: 7}, {minute: 2}, {minute: 3, base: true}, {minute: 5}}, 4, 9, Restored{Revision: 5, Repeated: true}},
		"twice, base after a restart": {[]step{{minute: 1}, {minute: 7}, {minute: 2}, {minute: 3, restart: true, base: true}}, 4, 9, Restored{Revision: 5, Repeated: true}},
		"after the repeated span":     {[]step{{minute: 1}, {minute: 7}, {minute: 2}, {minute: 3, base: true}}, 8, 9, Restored{Revision: 5}},
		"ahead, corrected, base":      {[]step{{minute: 1}, {minute: day}, {minute: 2}, {minute: 3, base: true}}, 4, 9, Restored{Revision: 5}},
		"behind, corrected":           {[]step{{minute: 1}, {minute: -day}, {minute: 5}}, 6, 9, Restored{Revision: 4}},
		"behind after the next base":  {[]step{{minute: 1}, {minute: 5, base: true}, {minute: -day}}, 2, 9, Restored{Revision: 2}},
	} {
		for batch, together := range map[string]bool{"apart": false, "together": true} {
			t.Run(name+"/"+batch, func(t *testing.T) {
				h, fs := newHistory(t), disk.New()
				at := func(minute int) time.Time { return time.Unix(1_000_000+60*int64(minute), 0) }
				now := at(0)
				o := h.options(fs)
				o.Now, o.Base, o.Retention = func() time.Time { return now }, h.snapshot, 100*24*time.Hour
				w := NewWriter(o, h.log, 1)
				require.NoError(t, w.Write())
				require.NoError(t, w.AddBase(nil))
				for _, s := range c.steps {
					if s.base || s.restart || !together {
						require.NoError(t, w.Write())
					}
					now = at(s.minute)
					if s.restart {
						w.Close()
						w = NewWriter(o, h.log, uint64(len(h.log)))
					}
					if s.base {
						w.Take(h.apply(&raftpb.Entry{}))
						require.NoError(t, w.Write())
						w.endSegment()
						require.NoError(t, w.AddBase(nil))
					}
					w.Take(h.put(nil))
				}
				require.NoError(t, w.Write())
				got, err := Restore(fs, "archive", Moment{Time: at(c.to), Now: at(c.now)}, "scratch", io.Discard)
				require.NoError(t, err)
				got.Index, got.Time = 0, time.Time{}
				require.Equal(t, c.want, got)
			})
		}
	}
}

// The verification of a large store takes minutes, and the last write comes at its beginning.
func TestRestore_AfterASlowBaseReportsNoWrongClock(t *testing.T) {
	h, fs, now := newHistory(t), disk.New(), time.Unix(1_000_000, 0)
	var w *Writer
	o := h.options(fs)
	o.Now = func() time.Time { return now }
	o.Base = func() (Snapshot, error) {
		s, err := h.snapshot()
		var file bytes.Buffer
		if err == nil {
			_, err = s.WriteTo(&file)
		}
		w.Take(h.put(nil))
		now, s.(*state).age = now.Add(3*time.Minute), 3*time.Minute
		return written{s, &file}, err
	}
	w = NewWriter(o, h.log, 1)
	require.NoError(t, w.Write())
	require.NoError(t, w.AddBase(nil))
	require.NoError(t, w.Write())
	got, err := Restore(fs, "archive", Moment{Time: now, Now: now}, "scratch", io.Discard)
	require.NoError(t, err)
	require.EqualValues(t, 2, got.Revision)
	require.Zero(t, got.BeforeSetBack)
}

// written is a Snapshot that later writes to its store do not change.
type written struct {
	Snapshot
	file *bytes.Buffer
}

func (s written) WriteTo(w io.Writer) (int64, error) { return s.file.WriteTo(w) }
