package server

import (
	"errors"
	"fmt"
	"io"
	"os"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Outputs of --log-outputs that are not files.
const (
	outputDefault = "default"
	outputStderr  = "stderr"
	outputStdout  = "stdout"
	outputJournal = "systemd/journal"
)

// NewLogger builds the logger that c describes. If an output blocks, its lines are queued and then dropped. Call Sync before
// the process ends.
func NewLogger(c *Config) (*zap.Logger, error) {
	level, err := zapcore.ParseLevel(c.LogLevel)
	if err != nil {
		return nil, fmt.Errorf("--log-level: %w", err)
	}
	encoder := logEncoder(c.LogFormat)
	var cores []zapcore.Core
	for _, output := range c.LogOutputs {
		switch output {
		case outputJournal:
			j, err := openJournal(journalSocket, encoder.Clone(), level)
			if err != nil {
				return nil, fmt.Errorf("--log-outputs=%s: %w", output, err)
			}
			cores = append(cores, j)
			continue
		case outputDefault:
			output = outputStderr
		}
		sink, err := c.openOutput(output)
		if err != nil {
			return nil, fmt.Errorf("--log-outputs: %w", err)
		}
		cores = append(cores, queuedCore(&wholeLines{WriteSyncer: sink}, func(out zapcore.WriteSyncer) zapcore.Core { return zapcore.NewCore(encoder.Clone(), out, level) }))
	}
	// zap syncs after each error of an output. The struct hides Sync, which would wait for a blocked stderr each time.
	failures := zapcore.AddSync(struct{ io.Writer }{&logQueue{out: os.Stderr, direct: zap.NewNop()}})
	return zap.New(zapcore.NewTee(cores...), zap.AddCaller(), zap.ErrorOutput(failures)), nil
}

// openOutput opens a file, or the standard output or error.
func (c *Config) openOutput(output string) (zapcore.WriteSyncer, error) {
	if c.LogRotation && isLogFile(output) {
		return c.openRotated(output)
	}
	sink, _, err := zap.Open(output)
	return sink, err
}

// wholeLines ends a line that a failed write has cut, so that the next line can be parsed. It is not safe for concurrent use.
type wholeLines struct {
	zapcore.WriteSyncer
	cut bool
}

// Write implements io.Writer.
func (w *wholeLines) Write(line []byte) (int, error) {
	if w.cut {
		if _, err := w.WriteSyncer.Write([]byte("\n")); err != nil {
			return 0, err
		}
	}
	n, err := w.WriteSyncer.Write(line)
	w.cut = n > 0 && n < len(line)
	return n, err
}

func logEncoder(format string) zapcore.Encoder {
	c := zap.NewProductionEncoderConfig()
	c.EncodeTime = zapcore.RFC3339NanoTimeEncoder
	c.EncodeDuration = zapcore.StringDurationEncoder
	if format == "console" {
		return zapcore.NewConsoleEncoder(c)
	}
	return zapcore.NewJSONEncoder(c)
}

// lastWords writes the last line of a member that ends with an error. The line has the
// level fatal, which container scripts search for. If the log goes to neither stderr nor
// stdout, the error is also printed to stderr.
func lastWords(logger *zap.Logger, c *Config, stderr io.Writer, message string, err error) {
	_ = logger.Sync() // a full queue would drop the line
	logger.WithOptions(zap.WithFatalHook(remain{}), zap.AddCallerSkip(1)).Fatal(message, zap.Error(err))
	for _, output := range c.LogOutputs {
		if output == outputDefault || output == outputStderr || output == outputStdout {
			return
		}
	}
	printError(stderr, err)
}

// printError writes an error as text, with a line for each problem of a configuration.
func printError(w io.Writer, err error) {
	var found problems
	if !errors.As(err, &found) {
		fmt.Fprintf(w, "etcd: %v\n", err)
		return
	}
	for _, line := range found.lines() {
		fmt.Fprintf(w, "etcd: %s\n", line)
	}
}

// remain lets the process continue after a line with the level fatal. The caller returns
// the exit status.
type remain struct{}

// OnWrite implements zapcore.CheckWriteHook.
func (remain) OnWrite(*zapcore.CheckedEntry, []zapcore.Field) {}

// raftLogger writes the lines of the raft library to the log. The library logs on its hot
// path. So its info lines are logged at debug level, and a line is formatted only if it is
// written.
type raftLogger struct{ logger *zap.SugaredLogger }

func (l raftLogger) Debug(v ...any)                   { l.logger.Debug(v...) }
func (l raftLogger) Debugf(format string, v ...any)   { l.logger.Debugf(format, v...) }
func (l raftLogger) Info(v ...any)                    { l.logger.Debug(v...) }
func (l raftLogger) Infof(format string, v ...any)    { l.logger.Debugf(format, v...) }
func (l raftLogger) Warning(v ...any)                 { l.logger.Warn(v...) }
func (l raftLogger) Warningf(format string, v ...any) { l.logger.Warnf(format, v...) }
func (l raftLogger) Error(v ...any)                   { l.logger.Error(v...) }
func (l raftLogger) Errorf(format string, v ...any)   { l.logger.Errorf(format, v...) }
func (l raftLogger) Fatal(v ...any)                   { l.logger.Panic(v...) }
func (l raftLogger) Fatalf(format string, v ...any)   { l.logger.Panicf(format, v...) }
func (l raftLogger) Panic(v ...any)                   { l.logger.Panic(v...) }
func (l raftLogger) Panicf(format string, v ...any)   { l.logger.Panicf(format, v...) }

// storeLogger writes the lines of the storage engine to the log. Info lines are logged at
// debug level.
type storeLogger struct{ logger *zap.SugaredLogger }

func (l storeLogger) Infof(format string, v ...any)  { l.logger.Debugf(format, v...) }
func (l storeLogger) Errorf(format string, v ...any) { l.logger.Errorf(format, v...) }
