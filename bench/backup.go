package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// IDs of the figures about a backup of a member with many keys.
const (
	backupSave          = "backup-save"
	backupMemory        = "backup-memory"
	backupP99           = "backup-p99"
	backupRestore       = "backup-restore"
	backupRestoreMemory = "backup-restore-memory"
)

// backupRate is the number of puts per second during a backup.
const backupRate = 1000

// backups saves a snapshot with etcdctl under a load of puts, and restores it with etcdutl.
func (b *suite) backups(ctx context.Context) (results, error) {
	many := thousands(float64(b.keys)) + " keys"
	figures := []figure{
		{ID: backupSave, Name: "snapshot save of " + many + " beside 1,000 puts a second", Unit: "s"},
		{ID: backupMemory, Name: "memory that it adds to the member", Unit: "MB"},
		{ID: backupP99, Name: "p99 of the puts meanwhile, over that before", Unit: "x"},
		{ID: backupRestore, Name: "snapshot restore of " + many, Unit: "s"},
		{ID: backupRestoreMemory, Name: "memory of the restore", Unit: "MB"},
	}
	values, err := b.backupTurns(ctx)
	for i := range figures {
		figures[i].Server = ourName
		if err != nil {
			figures[i].Why = err.Error()
		}
		for _, one := range values {
			figures[i].Values = append(figures[i].Values, one[i])
		}
		b.note(figures[i])
	}
	return results{Figures: figures}, ctx.Err()
}

func (b *suite) backupTurns(ctx context.Context) (values [][5]float64, err error) {
	servers, err := b.open(ctx, b.ours)
	defer closeAll(servers)
	if err != nil {
		return nil, err
	}
	s := servers[0]
	if filled, _ := b.fill(ctx, servers); filled.Series[0].Why != "" {
		return nil, errors.New(filled.Series[0].Why)
	}
	for range b.turns {
		b.quiet(ctx)
		one, err := b.backup(ctx, s)
		if err != nil {
			return values, err
		}
		values = append(values, one)
	}
	return values, nil
}

func (b *suite) backup(ctx context.Context, s *server) (values [5]float64, err error) {
	// The files stay until the server is closed. Their deletion would delay the syncs in the quiet seconds of the next turn.
	dir, err := os.MkdirTemp(s.dir, "backup-")
	if err != nil {
		return values, err
	}
	tools, file, data := filepath.Dir(b.ourBinary), filepath.Join(dir, "saved.db"), filepath.Join(dir, "restored")
	before, err := b.pacedPuts(ctx, s, func(since time.Duration) bool { return since > b.settle/5 })
	if err != nil {
		return values, err
	}
	memory, err := s.memory()
	if err != nil {
		return values, err
	}
	most := memory.Resident
	saving := exec.CommandContext(ctx, filepath.Join(tools, "etcdctl"), "--endpoints", s.addr, "snapshot", "save", file)
	var saved atomic.Bool
	ended := make(chan error, 1)
	begin := time.Now()
	go func() {
		out, err := saving.CombinedOutput()
		values[0] = time.Since(begin).Seconds()
		saved.Store(true)
		if err != nil {
			err = fmt.Errorf("etcdctl snapshot save: %w: %s", err, out)
		}
		ended <- err
	}()
	meanwhile, err := b.pacedPuts(ctx, s, func(time.Duration) bool {
		if m, err := s.memory(); err == nil {
			most = max(most, m.Resident)
		}
		return saved.Load()
	})
	if err = errors.Join(err, <-ended); err != nil {
		return values, err
	}
	values[1], values[2] = megabytes(most-memory.Resident), meanwhile.Seconds()/before.Seconds()
	fmt.Fprintf(b.progress, "p99 of puts: %v, during the backup %v\n", before, meanwhile)

	restoring := exec.CommandContext(ctx, filepath.Join(tools, "etcdutl"), "snapshot", "restore", file, "--data-dir", data)
	var out strings.Builder
	restoring.Stdout, restoring.Stderr = &out, &out
	begin = time.Now()
	if err := restoring.Start(); err != nil {
		return values, err
	}
	peak := peakMemory(restoring.Process.Pid)
	if err := restoring.Wait(); err != nil {
		return values, fmt.Errorf("etcdutl snapshot restore: %w: %s", err, out.String())
	}
	values[3], values[4] = time.Since(begin).Seconds(), megabytes(<-peak)
	return values, nil
}

// peakMemory polls the peak memory of a process, and sends it when the process has exited.
func peakMemory(pid int) <-chan int64 {
	peak := make(chan int64, 1)
	go func() {
		most := int64(0)
		for {
			m, err := processMemory(pid)
			if err != nil || m.Peak == 0 { // the process has exited
				peak <- most
				return
			}
			most = max(most, m.Peak)
			time.Sleep(10 * time.Millisecond)
		}
	}()
	return peak
}

// pacedPuts puts existing keys at a fixed rate until over returns true, and returns the p99
// latency. over is called twenty times a second.
func (b *suite) pacedPuts(ctx context.Context, s *server, over func(since time.Duration) bool) (time.Duration, error) {
	d, err := dial(s.addr, 4, 1)
	if err != nil {
		return 0, err
	}
	defer d.close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var mu sync.Mutex
	var took []time.Duration
	var calls sync.WaitGroup
	start := time.Now()
	for i := 0; ctx.Err() == nil && (i%(backupRate/20) != 0 || !over(time.Since(start))); i++ {
		due := start.Add(time.Duration(i) * time.Second / backupRate)
		time.Sleep(time.Until(due))
		calls.Go(func() {
			if err := put(ctx, d.conns[i%len(d.conns)], key(pick(0, i, b.keys)), value(i)); err != nil {
				cancel(err)
			}
			mu.Lock()
			defer mu.Unlock()
			took = append(took, time.Since(due))
		})
	}
	calls.Wait()
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	_, _, p99 := latencies(took)
	return p99, nil
}
