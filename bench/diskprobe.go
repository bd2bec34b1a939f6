package main

import (
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// probePause is the time between two syncs of a diskProbe.
const probePause = 10 * time.Millisecond

// diskProbe measures the disk beside a server. It overwrites and syncs one sector, again and again.
type diskProbe struct {
	file    vfs.File
	stop    chan struct{}
	running sync.WaitGroup
	mu      struct {
		sync.Mutex
		longest time.Duration
		err     error
	}
}

// probeDisk starts a probe with a file in dir. The caller closes the probe, and removes the file.
func probeDisk(dir string) (*diskProbe, error) {
	file, err := vfs.Default.Create(filepath.Join(dir, "disk-probe"), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	p := &diskProbe{file: file, stop: make(chan struct{})}
	p.running.Go(p.routineSync)
	return p, nil
}

func (p *diskProbe) routineSync() {
	sector := make([]byte, 512)
	for {
		began := time.Now()
		_, err := p.file.WriteAt(sector, 0)
		err = errors.Join(err, p.file.SyncData())
		p.mu.Lock()
		p.mu.longest, p.mu.err = max(p.mu.longest, time.Since(began)), err
		p.mu.Unlock()
		if err != nil {
			return
		}
		select {
		case <-time.After(probePause):
		case <-p.stop:
			return
		}
	}
}

// takeLongest returns the longest sync since the last call, or the error that has ended the probe.
func (p *diskProbe) takeLongest() (time.Duration, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	longest := p.mu.longest
	p.mu.longest = 0
	return longest, p.mu.err
}

func (p *diskProbe) close() {
	close(p.stop)
	p.running.Wait()
	_ = p.file.Close() // the contents are not needed
}
