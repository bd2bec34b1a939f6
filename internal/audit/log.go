package audit

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"
)

const (
	// waiting is the number of records that may wait for the disk.
	waiting = 8192
	// flushEvery is the interval at which buffered records are written, and at which a moved file is
	// replaced if there are none. It is also the timeout of a write to a pipe.
	flushEvery = time.Second
	// flushBytes is the size at which buffered records are written at once.
	flushBytes = 64 << 10
)

// Log is a file of records. Any goroutine may call Note.
type Log struct {
	path    string
	logger  *zap.Logger
	records chan Record
	dropped atomic.Uint64
	stop    chan struct{}
	once    sync.Once
	done    sync.WaitGroup

	// The writing goroutine owns the fields from here on.
	file    *os.File
	out     []byte // the lines that wait for flush
	lines   uint64 // their number
	failing bool
	told    uint64 // the value of dropped when it was last logged
}

// Open opens the file at path for appending. A new file is readable only by its owner. The caller must call Close.
func Open(path string, logger *zap.Logger) (*Log, error) {
	if logger == nil {
		logger = zap.NewNop()
	}
	l := &Log{path: path, logger: logger, records: make(chan Record, waiting), stop: make(chan struct{})}
	if err := l.open(); err != nil {
		return nil, err
	}
	l.done.Go(l.routineWrite)
	return l, nil
}

func (l *Log) open() error {
	// Without O_NONBLOCK, opening a pipe without a reader would block.
	f, err := os.OpenFile(l.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY|syscall.O_NONBLOCK, 0o600)
	if errors.Is(err, syscall.ENXIO) {
		if info, statErr := os.Stat(l.path); statErr == nil && info.Mode()&os.ModeNamedPipe != 0 {
			return fmt.Errorf("%s: the pipe has no reader", l.path)
		}
	}
	if err != nil {
		return err
	}
	l.file = f
	// If the disk was full, the last line may be incomplete.
	last := []byte{'\n'}
	if info, err := f.Stat(); err == nil && !info.Mode().IsRegular() && l.failing {
		last[0] = 0 // the last line in a pipe may be incomplete, too
	} else if err == nil && info.Size() > 0 {
		if r, err := os.Open(l.path); err == nil {
			_, _ = r.ReadAt(last, info.Size()-1)
			r.Close()
		}
	}
	if last[0] != '\n' {
		l.out = slices.Insert(l.out, 0, '\n')
	}
	return nil
}

// Note queues a record for writing. It never blocks: if the queue is full, it drops the record. The
// log takes ownership of the record's slices.
func (l *Log) Note(r Record) {
	select {
	case l.records <- r:
	default:
		l.dropped.Add(1)
	}
}

// Dropped returns the number of records that were not written. After a failed write the count may be too
// high, because all buffered lines are counted.
func (l *Log) Dropped() uint64 { return l.dropped.Load() }

// Close writes all waiting records. Note must not be called after Close.
func (l *Log) Close() error {
	l.once.Do(func() { close(l.stop) })
	l.done.Wait()
	defer l.reportDropped()
	if l.file == nil {
		return nil
	}
	if l.lines > 0 {
		if err := l.flush(); err != nil {
			return err
		}
	}
	err := l.file.Close()
	l.file = nil
	return err
}

func (l *Log) routineWrite() {
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	for {
		select {
		case r := <-l.records:
			l.write(&r)
		case <-tick.C:
			l.tend()
			tick.Reset(flushEvery) // after a write that has timed out, a due tick would compete with stop
		case <-l.stop:
			for {
				select {
				case r := <-l.records:
					l.write(&r)
				default:
					return
				}
			}
		}
	}
}

func (l *Log) write(r *Record) {
	if l.file == nil {
		l.dropped.Add(1)
		return
	}
	l.out = r.appendTo(l.out)
	if l.lines++; len(l.out) >= flushBytes {
		_ = l.flush() // it has logged the error
	}
}

// flush writes the buffered lines. It first opens the path again after a failure, or if the file was moved away. Log rotation may have
// compressed and deleted that file already.
func (l *Log) flush() (err error) {
	if l.file == nil {
		err = l.open()
	} else if !l.current() {
		err = l.replace()
	}
	if err == nil && len(l.out) > 0 {
		_ = l.file.SetWriteDeadline(time.Now().Add(flushEvery)) // a pipe that is not read would block Close; files have no deadlines
		_, err = l.file.Write(l.out)
	}
	if err != nil {
		l.failed(err)
	}
	l.out, l.lines = l.out[:0], 0
	return err
}

// replace opens the path in place of a file that was moved away. If that fails, it writes the buffered lines to the old
// file. They still count as dropped, because that file may be deleted.
func (l *Log) replace() error {
	old := l.file
	defer old.Close()
	l.file = nil
	err := l.open()
	if err != nil {
		_ = old.SetWriteDeadline(time.Now().Add(flushEvery))
		_, _ = old.Write(l.out)
	}
	return err
}

// tend writes the buffered lines, and reports the end of a failure.
func (l *Log) tend() {
	if l.flush() == nil {
		l.reportDropped()
		l.failing = false
	}
}

// reportDropped logs the number of records that were dropped since the last report.
func (l *Log) reportDropped() {
	if n := l.dropped.Load(); n != l.told {
		l.logger.Warn("dropped records of the audit log", zap.Uint64("dropped", n-l.told), zap.Uint64("dropped-total", n))
		l.told = n
	}
}

// current reports whether the path still refers to the open file.
func (l *Log) current() bool {
	there, err := os.Stat(l.path)
	if err != nil {
		return false
	}
	own, err := l.file.Stat()
	return err == nil && os.SameFile(there, own)
}

// failed closes the file after an error, so that tend opens it again. The buffered lines are
// lost.
func (l *Log) failed(err error) {
	if !l.failing {
		l.failing = true
		l.logger.Error("failed to write the audit log", zap.Error(fmt.Errorf("--audit-log: %w", err)))
	}
	l.dropped.Add(l.lines)
	if l.file != nil {
		l.file.Close()
		l.file = nil
	}
}
