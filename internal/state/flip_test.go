package state

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/sim/disk"
)

// files returns the paths of all files below dir that have content.
func files(t *testing.T, fs *disk.FS, dir string) (all []string) {
	t.Helper()
	names, err := fs.List(dir)
	require.NoError(t, err)
	for _, name := range names {
		p := path.Join(dir, name)
		if info, err := fs.Stat(p); err == nil && info.IsDir() {
			all = append(all, files(t, fs, p)...)
		} else if b, err := fs.ReadFile(p); err == nil && len(b) > 0 {
			all = append(all, p)
		}
	}
	return all
}

// flipped is a data directory that a test damages.
type flipped struct {
	fs  *disk.FS
	log string
}

// flippable returns data directories of members that have ended in different ways.
func flippable(t *testing.T) map[string]flipped {
	stopped := func(log string) *disk.FS {
		fs := released(t, "stopped")
		if log != "" {
			require.NoError(t, fs.Rename("data/log", log))
		}
		s, err := start(fs, log)
		require.NoError(t, err)
		require.NoError(t, stop(s))
		return fs
	}
	running, err := start(released(t, "killed"), "")
	require.NoError(t, err)
	_, err = running.Checkpoint()
	require.NoError(t, err)
	killed := running.options.Data.FS.(*disk.FS).KillImage()
	require.NoError(t, stop(running))
	return map[string]flipped{
		"stopped":          {stopped(""), ""},
		"log elsewhere":    {stopped("elsewhere"), "elsewhere"},
		"killed":           {killed, ""},
		"released stopped": {released(t, "stopped"), ""},
		"released killed":  {released(t, "killed"), ""},
	}
}

// One bit in a file of the data directory is flipped. The start must return the same
// data, or end soon with an error that names the file. STATE_FLIPS is the number of
// bits in each directory, and STATE_SEED the seed.
func TestOpen_FlippedBitIsHarmlessOrNamed(t *testing.T) {
	flips, seed := 150, uint64(1)
	if n, err := strconv.Atoi(os.Getenv("STATE_FLIPS")); err == nil {
		flips = n
	}
	if n, err := strconv.ParseUint(os.Getenv("STATE_SEED"), 10, 64); err == nil {
		seed = n
	}
	for name, d := range flippable(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d.flip(t, flips, rand.New(rand.NewPCG(seed, 0)))
		})
	}
}

func (d flipped) flip(t *testing.T, flips int, rng *rand.Rand) {
	want, err := open(d.fs.CrashImage(disk.KeepAll{}), d.log)
	require.NoError(t, err)
	all := files(t, d.fs, ".")
	require.Greater(t, len(all), 4)
	outcomes := map[string]int{}
	for i := range flips {
		file := all[i%len(all)]
		b, err := d.fs.ReadFile(file)
		require.NoError(t, err)
		used := len(strings.TrimRight(string(b), "\x00"))
		at, bit := rng.IntN(min(len(b), used+64)), rng.IntN(8)
		if rng.IntN(2) == 0 { // near the end of the used bytes
			at = max(0, used-1-rng.IntN(200))
		}
		how := fmt.Sprintf("bit %d of byte %d of %s (%d bytes)", bit, at, file, len(b))
		damaged := d.fs.CrashImage(disk.KeepAll{})
		require.NoError(t, damaged.Flip(file, int64(at), 1<<bit))
		type outcome struct {
			got string
			err error
		}
		done := make(chan outcome, 1)
		go func() {
			got, err := open(damaged, d.log)
			done <- outcome{got, err}
		}()
		select {
		case o := <-done:
			if o.err == nil {
				require.Equal(t, want, o.got, how)
				outcomes["harmless "+path.Base(file)]++
				continue
			}
			if !strings.Contains(o.err.Error(), path.Base(file)) {
				t.Errorf("%s: the error does not name the file: %v", how, o.err)
			}
			outcomes["named "+path.Base(file)]++
		case <-time.After(2 * time.Minute):
			t.Fatalf("%s: the start does not end", how)
		}
	}
	t.Log(outcomes)
}

// open starts the state, reads its content, and stops it.
func open(fs *disk.FS, log string) (string, error) {
	s, err := start(fs, log)
	if err != nil {
		return "", err
	}
	got, err := content(s)
	return got, errors.Join(err, stop(s))
}
