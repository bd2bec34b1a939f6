package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"etcd.alt/client"
	"etcd.alt/internal/space/free"
)

func (t *tool) snapshotCommand() *cobra.Command {
	g := group("snapshot", "Save the data of a member as a file", &cobra.Command{
		Use:   "save <filename>",
		Short: "Save the data of a member to a file for etcdutl snapshot restore",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return badArguments("snapshot save expects one argument")
			}
			ctx := cmd.Context()
			if cmd.Flags().Changed("command-timeout") { // no timeout by default: a snapshot may take a long time
				limited, cancel := context.WithTimeout(ctx, t.global.commandTimeout)
				defer cancel()
				ctx = limited
			}
			if !signal.Ignored(syscall.SIGHUP) { // a closed terminal must not leave the .part file
				hungUp, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
				defer stop()
				ctx = hungUp
			}
			return t.saveSnapshot(ctx, args[0])
		},
	})
	for _, name := range []string{"status", "restore"} {
		g.AddCommand(&cobra.Command{
			Use:                name,
			Hidden:             true,
			DisableFlagParsing: true,
			RunE: func(*cobra.Command, []string) error {
				return badArguments("snapshot %[1]s works on files: run etcdutl snapshot %[1]s", name)
			},
		})
	}
	return g
}

func (t *tool) saveSnapshot(ctx context.Context, path string) error {
	if err := t.checkTarget(path); err != nil {
		return &failure{exitInterrupted, fmt.Errorf("snapshot save %s: %w", path, err)}
	}
	endpoints, err := t.endpoints(ctx)
	if err != nil {
		return err
	}
	if len(endpoints) != 1 {
		return &failure{exitInterrupted, fmt.Errorf("snapshot must be requested to one selected node, not multiple %v", endpoints)}
	}
	c, err := t.connectTo(ctx, endpoints)
	if err != nil {
		return err
	}
	defer c.Close()
	s, err := t.beginSnapshot(ctx, c)
	if err != nil {
		return &failure{exitInterrupted, err}
	}
	defer s.Close()
	if err := t.writeWhole(path, s, s.Size); err != nil {
		return &failure{exitInterrupted, fmt.Errorf("snapshot save %s: %w", path, err)}
	}
	fmt.Fprintf(t.stdout, "Snapshot saved at %s\n", path)
	if s.Version != "" {
		fmt.Fprintf(t.stdout, "Server version %s\n", s.Version)
	}
	return nil
}

// checkTarget returns an error if path must not be replaced by a rename, such as /dev/null or /dev/stdout.
func (t *tool) checkTarget(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return nil // the write reports a problem of the directory
	}
	if !info.Mode().IsRegular() {
		return errors.New("it is not a regular file")
	}
	for _, stream := range []any{t.stdout, t.stderr} {
		if file, ok := stream.(*os.File); ok {
			if redirected, err := file.Stat(); err == nil && os.SameFile(info, redirected) {
				return errors.New("a snapshot cannot be written to stdout or stderr")
			}
		}
	}
	return nil
}

// beginSnapshot opens a snapshot stream. The first chunk may take a long time, because the member verifies its
// store first. So the call times out only if the client stays disconnected for --command-timeout.
func (t *tool) beginSnapshot(ctx context.Context, c *client.Client) (*client.Snapshot, error) {
	ctx, fail := context.WithCancelCause(ctx)
	waiting, begun := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		if err := t.watchConnection(waiting, c); err != nil {
			fail(err)
		}
	})
	s, err := c.Snapshot(ctx)
	begun()
	watcher.Wait()
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return s, err
}

// watchConnection returns an error when c has had no connection for --command-timeout, and nil when ctx ends.
func (t *tool) watchConnection(ctx context.Context, c *client.Client) error {
	for last := time.Now(); ; {
		switch err := c.Reach(ctx); {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			last = time.Now()
		case time.Since(last) >= t.global.commandTimeout:
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(reachPause):
		}
	}
}

// reachPause is the pause between two checks of the connection.
const reachPause = 100 * time.Millisecond

// writeWhole writes a snapshot to path+".part", syncs that file, and renames it to path. Only the owner can read
// the file.
func (t *tool) writeWhole(path string, s io.Reader, size int64) (err error) {
	part := path + ".part"
	if err := os.Remove(part); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := free.Require(filepath.Dir(path), size); err != nil {
		return err
	}
	f, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	// Another process may save to the same path. That process then replaces the .part file with its own.
	own, err := f.Stat()
	isOwn := func() bool {
		now, err := os.Lstat(part)
		return err == nil && os.SameFile(now, own)
	}
	defer func() {
		if err != nil && isOwn() {
			err = errors.Join(err, os.Remove(part))
		}
	}()
	bar := t.progress(size, fmt.Sprintf("of %d MB", size>>20))
	defer bar.end()
	if err == nil {
		_, err = io.Copy(io.MultiWriter(&steadyFile{File: f}, bar), s)
	}
	if err == nil {
		err = f.Sync()
	}
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return err
	}
	if !isOwn() {
		return errors.New("another process saves a snapshot to the same file")
	}
	if err = os.Rename(part, path); err != nil {
		return err
	}
	return syncDirectory(filepath.Dir(path))
}

// syncDirectory makes a rename durable. It returns only errors of the disk, because some systems cannot open or sync a
// directory.
func syncDirectory(path string) error {
	dir, err := os.Open(path)
	if err == nil {
		err = errors.Join(dir.Sync(), dir.Close())
	}
	if errors.Is(err, syscall.EIO) || free.Exhausted(err) {
		return err
	}
	return nil
}

// steadyFile starts writeback after every writebackStep bytes. Syncing a large file all at once would stall a member on
// the same disk.
type steadyFile struct {
	*os.File
	written, begun int64
}

// writebackStep is small, because a sync of the member waits for the step that the disk is writing. It is a multiple of
// the page size: a partial page would be written twice.
const writebackStep = 128 << 10

func (f *steadyFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.written += int64(n)
	if whole := f.written - f.written%writebackStep; whole > f.begun {
		startWriteback(f.File, f.begun, whole-f.begun)
		f.begun = whole
	}
	return n, err
}
