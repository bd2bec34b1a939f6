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
		syncs periods   // that have ended since the last take
		began time.Time // of the running sync; zero between two syncs
		err   error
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
		p.begin()
		_, err := p.file.WriteAt(sector, 0)
		err = errors.Join(err, p.file.SyncData())
		p.end(err)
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

func (p *diskProbe) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.began = time.Now()
}

func (p *diskProbe) end(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.syncs = append(p.mu.syncs, period{p.mu.began, time.Now()})
	p.mu.began, p.mu.err = time.Time{}, err
}

// take returns the syncs since the last call, or the error that has ended the probe. A running sync is returned as far as it
// has come, and again by the next call.
func (p *diskProbe) take() (periods, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	syncs := p.mu.syncs
	p.mu.syncs = nil
	if !p.mu.began.IsZero() {
		syncs = append(syncs, period{p.mu.began, time.Now()})
	}
	return syncs, p.mu.err
}

func (p *diskProbe) close() {
	close(p.stop)
	p.running.Wait()
	_ = p.file.Close() // the contents are not needed
}
