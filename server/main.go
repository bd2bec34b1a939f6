package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd.alt/api/version"
	"etcd.alt/internal/memory"
	"etcd.alt/internal/processors"
	"etcd.alt/internal/signals"
)

// Main runs a member until a signal stops it, and returns the exit status: 0 after a
// clean stop, 1 after an error, 2 for a command line that cannot be read.
func Main(args, environ []string, stdout, stderr io.Writer) int {
	c, warnings, err := Parse(args, environ, stdout)
	var usage *UsageError
	var argument *argumentError
	switch {
	case errors.Is(err, ErrHelp):
		return 0
	case errors.Is(err, ErrVersion):
		fmt.Fprint(stdout, version.Text())
		return 0
	case errors.As(err, &usage):
		printError(stderr, err)
		fmt.Fprintln(stderr, "Run 'etcd --help' for usage.")
		return 2
	case errors.As(err, &argument):
		printError(stderr, err)
		return 1
	case err == nil:
		c.advertiseDefaultHost(defaultHost)
		err = c.Validate()
	}
	logger, logErr := NewLogger(c)
	if logErr != nil {
		logger = zap.New(zapcore.NewCore(logEncoder("json"), zapcore.AddSync(stderr), zap.InfoLevel), zap.AddCaller())
		if err == nil {
			err = logErr
		}
	}
	defer logger.Sync()
	for _, w := range warnings {
		logger.Warn(w)
	}
	if err != nil {
		lastWords(logger, c, stderr, "invalid configuration", err)
		return 1
	}
	if err := run(c, logger, environ); err != nil {
		lastWords(logger, c, stderr, "the member has stopped", err)
		return 1
	}
	return 0
}

// variable returns the value of an environment variable.
func variable(environ []string, name string) string {
	for _, kv := range environ {
		if value, ok := strings.CutPrefix(kv, name+"="); ok {
			return value
		}
	}
	return ""
}

// run starts a member and stops it on the first signal. After a second, another
// signal ends the process at once, even while the member is starting.
func run(c *Config, logger *zap.Logger, environ []string) error {
	ctx, stop := signals.Context()
	defer stop()
	logStart(c, logger)
	if !c.servesProfiles() {
		runtime.MemProfileRate = 0 // the samples cost a hundredth of the CPU time of writes
	}
	garbage := startCollector()
	limiter := memory.StartLimiter(logger)
	defer limiter.Stop()
	env := defaultEnvironment()
	env.shortOfMemory, env.memory = limiter.Short, limiter
	env.govern = processors.NewGovernor().Rest
	m, err := startIn(ctx, env, c, logger)
	if err != nil {
		return startFailure(ctx, err, logger)
	}
	limiter.SetReserve(m.service.MemoryReserve)
	defer processors.AddSpare()() // after Start, which sizes its pools by GOMAXPROCS
	NotifyReady(environ, logger)
	following, unfollow := context.WithCancel(ctx)
	var follower sync.WaitGroup
	follower.Go(func() { garbage.follow(following) })
	defer follower.Wait()
	defer unfollow()
	select {
	case <-ctx.Done():
		logger.Info("stopping")
		if err := m.Close(); err != nil {
			return err
		}
		logger.Info("stopped")
		return nil
	case err := <-m.Failed():
		if errors.Is(err, errRemoved) {
			logger.Warn("the member has been permanently removed from the cluster", zap.Error(err))
			return m.Close()
		}
		// This is logged before Close, which may block on the failed part.
		logger.Error("stopping after an error", zap.Error(err))
		return errors.Join(err, m.Close())
	}
}

// startFailure returns the result of run for an error of Start. If a signal has ended ctx, only a failed close counts.
func startFailure(ctx context.Context, err error, logger *zap.Logger) error {
	if unclean := (*uncleanStart)(nil); ctx.Err() == nil || errors.As(err, &unclean) {
		return err
	}
	logger.Info("stopped before clients were served", zap.Error(err))
	return nil
}

// logStart writes the program's version and the settings that are not at their default.
func logStart(c *Config, logger *zap.Logger) {
	logger.Info("starting an etcd server",
		zap.String("etcd-version", version.Server),
		zap.String("git-sha", version.GitSHA),
		zap.String("go-version", runtime.Version()),
		zap.String("go-os", runtime.GOOS),
		zap.String("go-arch", runtime.GOARCH),
		zap.Int("max-cpu-set", runtime.GOMAXPROCS(0)),
		zap.Int("max-cpu-available", runtime.NumCPU()),
		zap.String("name", c.Name),
		zap.String("data-dir", c.directory()),
		zap.String("wal-dir", c.walDirectory()),
		zap.Any("settings", c.changed()))
	if c.UnsafeNoFsync {
		logger.Warn("--unsafe-no-fsync is set: a power cut may lose acknowledged writes")
	}
}
