package archive

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"etcd.alt/api/errs"
)

// retryPause is the time after which a failed write is tried again.
const retryPause = 5 * time.Second

// Archive runs a Writer on background goroutines until Close is called.
type Archive struct {
	*Writer
	stop    chan struct{}
	wake    chan struct{} // of capacity 1
	running sync.WaitGroup
	basing  atomic.Bool // a base is being made
	failure string      // the last logged failure, or ""; only routine uses it
}

// Start creates a Writer with NewWriter and runs it in the background.
func Start(o Options, log []*raftpb.Entry, applied uint64) *Archive {
	a := &Archive{Writer: NewWriter(o, log, applied), stop: make(chan struct{}), wake: make(chan struct{}, 1)}
	a.wake <- struct{}{}
	a.running.Go(a.routine)
	return a
}

// Take passes applied entries to the Writer, which writes them soon. It never blocks.
func (a *Archive) Take(entries []*raftpb.Entry) {
	a.Writer.Take(entries)
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Close writes the waiting entries, unless the disk fails, and ends the goroutines.
func (a *Archive) Close() {
	close(a.stop)
	a.running.Wait()
	a.Writer.Close()
}

func (a *Archive) routine() {
	again := time.NewTicker(retryPause)
	defer again.Stop()
	for stopping, verified := false, false; !stopping; {
		wake := a.wake
		if a.failure != "" { // retry only on the ticker: each attempt encodes the waiting entries again
			wake = nil
		}
		select {
		case <-wake:
		case <-again.C:
		case <-a.stop:
			stopping = true
		}
		err := a.Write()
		a.report(err)
		if err != nil || stopping {
			continue
		}
		if !a.basing.Load() && a.BaseDue() {
			a.basing.Store(true)
			a.running.Go(a.addBase)
		} else if !verified { // if the start makes a base, later states need no older file
			a.running.Go(func() { a.Verify(a.stop) })
		}
		verified = true
	}
}

// report logs a failure unless it repeats the previous one, and logs the recovery.
func (a *Archive) report(err error) {
	failure, log := "", a.o.Logger.Error
	var used *InUseError
	switch {
	case errors.As(err, &used):
		if failure = used.Error(); !used.Alive { // as after a power cut
			log = a.o.Logger.Warn
		}
	case err != nil:
		failure = "failed"
	}
	if failure == a.failure {
		return
	}
	a.failure = failure
	fields := []zap.Field{zap.String("dir", a.o.Dir), zap.Uint64("last-index", a.Last())}
	if err != nil {
		log("the archive cannot be written", append(fields, zap.Error(err))...)
	} else {
		a.o.Logger.Info("the archive is written again", fields...)
	}
}

// addBase makes a base, concurrently with the writing of entries.
func (a *Archive) addBase() {
	defer a.basing.Store(false)
	if err := a.AddBase(a.stop); err != nil && !errors.Is(err, errs.Stopped) {
		a.o.Logger.Error("no base was added to the archive", zap.String("dir", a.o.Dir), zap.Error(err))
	}
}
