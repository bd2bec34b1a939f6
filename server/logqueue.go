package server

import (
	"bytes"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const (
	// logWriteTimeout limits the wait for a line. It is far below the default election timeout, because the raft loop logs, too.
	logWriteTimeout = 100 * time.Millisecond
	// logSyncTimeout limits the wait for the queued lines, which happens before the process ends.
	logSyncTimeout = 2 * time.Second
	// logQueueBytes is the size of the waiting lines from which further lines are dropped.
	logQueueBytes = 1 << 20
)

var errLogStalled = errors.New("the log output is blocked")

// logQueue protects its callers from a log output that blocks, such as a full pipe. Write usually returns when the line is
// written, so a crash loses no line. After a timeout, Write only queues lines until the output has caught up.
// A goroutine runs while lines are queued, and Sync waits for it.
type logQueue struct {
	out    zapcore.WriteSyncer
	direct *zap.Logger // writes to out without the queue

	mu struct {
		sync.Mutex
		jobs    []logJob
		bytes   int // of the lines in jobs
		dropped int // lines after those in jobs
		running bool
		stalled bool
	}
}

// logJob is a call of the output.
type logJob struct {
	do   func() error
	done chan error
}

// queuedCore returns the core that newCore makes for a queue before out.
func queuedCore(out zapcore.WriteSyncer, newCore func(zapcore.WriteSyncer) zapcore.Core) zapcore.Core {
	return newCore(&logQueue{out: out, direct: zap.New(newCore(out), zap.AddCaller())})
}

// Write implements io.Writer. A line that is dropped or still queued causes no error.
func (q *logQueue) Write(p []byte) (int, error) {
	line := bytes.Clone(p)
	q.mu.Lock()
	stalled := q.mu.stalled
	if stalled && q.mu.bytes >= logQueueBytes {
		q.mu.dropped++
		q.mu.Unlock()
		return len(p), nil
	}
	q.mu.bytes += len(line)
	done := q.addLocked(func() error {
		_, err := q.out.Write(line)
		return err
	})
	q.mu.Unlock()
	if stalled {
		return len(p), nil
	}
	if err := q.await(done, logWriteTimeout); err != nil && !errors.Is(err, errLogStalled) {
		return 0, err
	}
	return len(p), nil
}

// Sync implements zapcore.WriteSyncer. It returns errLogStalled after logSyncTimeout.
func (q *logQueue) Sync() error {
	q.mu.Lock()
	q.reportLocked()
	done := q.addLocked(q.out.Sync)
	q.mu.Unlock()
	return q.await(done, logSyncTimeout)
}

// addLocked queues a job, and returns the channel for its result.
func (q *logQueue) addLocked(do func() error) <-chan error {
	done := make(chan error, 1)
	q.mu.jobs = append(q.mu.jobs, logJob{do, done})
	if !q.mu.running {
		q.mu.running = true
		go q.routineWrite()
	}
	return done
}

// reportLocked queues a line with the number of dropped lines, if there are any.
func (q *logQueue) reportLocked() {
	if n := q.mu.dropped; n > 0 {
		q.mu.dropped = 0
		q.addLocked(func() error {
			q.direct.Error("dropped log lines: the output was blocked", zap.Int("dropped", n))
			return nil
		})
	}
}

// await returns the result of a job, or errLogStalled.
func (q *logQueue) await(done <-chan error, timeout time.Duration) error {
	select {
	case err := <-done:
		return err
	case <-time.After(timeout):
		q.mu.Lock()
		defer q.mu.Unlock()
		q.mu.stalled = q.mu.running
		return errLogStalled
	}
}

func (q *logQueue) routineWrite() {
	for jobs := q.take(); len(jobs) > 0; jobs = q.take() {
		for _, job := range jobs {
			job.done <- job.do()
		}
	}
}

// take empties the queue. If it returns no jobs, the goroutine must end.
func (q *logQueue) take() (jobs []logJob) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reportLocked()
	jobs, q.mu.jobs, q.mu.bytes = q.mu.jobs, nil, 0
	if len(jobs) == 0 {
		q.mu.running, q.mu.stalled = false, false
	}
	return jobs
}
