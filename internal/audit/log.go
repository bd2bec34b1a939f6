package audit

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"
)

const (
	// waiting is the number of records that may wait for the disk.
	waiting = 8192
	// flushEvery is the interval at which buffered records are written, and at which the log checks
	// that the path still refers to the open file. It is also the timeout of a write to a pipe.
	flushEvery = time.Second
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
	out     *bufio.Writer
	line    []byte
	lines   uint64 // an upper bound of the lines buffered in out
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
	l.file, l.out = f, bufio.NewWriterSize(timely{f}, 64<<10)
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
		_ = l.out.WriteByte('\n') // this only writes to the buffer
	}
	return nil
}

// timely is a file with a time limit for writes. An open pipe that is not read would otherwise
// block Close.
type timely struct{ *os.File }

func (f timely) Write(b []byte) (int, error) {
	_ = f.SetWriteDeadline(time.Now().Add(flushEvery)) // regular files have no deadlines
	return f.File.Write(b)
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
	if err := l.out.Flush(); err != nil {
		l.failed(err)
		return err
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
	l.line = r.appendTo(l.line[:0])
	if len(l.line) > l.out.Available() {
		l.flush()
		if l.file == nil {
			l.dropped.Add(1)
			return
		}
	}
	l.lines++
	if _, err := l.out.Write(l.line); err != nil {
		l.failed(err)
	}
}

// flush writes the buffered lines to the file.
func (l *Log) flush() {
	if err := l.out.Flush(); err != nil {
		l.failed(err)
		return
	}
	l.lines = 0
}

// tend writes the buffered lines to the file, and opens the path again if the file was moved
// away by log rotation.
func (l *Log) tend() {
	if l.file != nil {
		l.flush()
	}
	if l.file == nil || !l.current() {
		if l.file != nil {
			l.file.Close() // it was flushed
		}
		l.file = nil
		if err := l.open(); err != nil {
			l.failed(err)
			return
		}
	}
	l.reportDropped()
	l.failing = false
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
	l.lines = 0
	if l.file != nil {
		l.file.Close()
		l.file = nil
	}
}
