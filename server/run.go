package server

import (
	"context"
	"errors"
	"runtime"
	"sync"

	"go.uber.org/zap"

	"etcd.alt/internal/memory"
	"etcd.alt/internal/processors"
	"etcd.alt/internal/signals"
	"etcd.alt/internal/state"
	"etcd.alt/internal/store"
)

// run starts a member and stops it on the first signal. After a second, another
// signal ends the process at once, even while the member is starting.
func run(c *Config, logger *zap.Logger, environ []string) error {
	ctx, stop := signals.Context()
	defer stop()
	logStart(c, logger)
	if !c.servesProfiles() {
		runtime.MemProfileRate = 0 // the samples cost a hundredth of the CPU time of writes
	}
	processors.Claim()
	env := defaultEnvironment()
	env.processForced = c.ForceNewCluster
	return withRestarts(ctx, c, func(c *Config) (restart bool, err error) {
		if restart, err = runOnce(ctx, env, c, logger, environ); restart {
			runtime.GC() // a sync.Pool keeps its owner until the second collection
			processors.ReleaseMemory()
		}
		return restart, err
	})
}

// withRestarts calls once until it returns false or an error, or ctx has ended. Only the first call gets --force-new-cluster:
// a later one would remove the members that were added meanwhile.
func withRestarts(ctx context.Context, c *Config, once func(*Config) (restart bool, err error)) error {
	for {
		if restart, err := once(c); !restart || err != nil || ctx.Err() != nil {
			return err
		}
		c = new(*c)
		c.ForceNewCluster = false
	}
}

// runOnce runs a member until ctx ends or the member stops by itself. restart means that it has stopped in order to install
// a snapshot, and that nothing refers to it any more.
func runOnce(ctx context.Context, env environment, c *Config, logger *zap.Logger, environ []string) (restart bool, err error) {
	garbage := startCollector()
	limiter := memory.StartLimiter(logger)
	defer limiter.Stop()
	env.memory, env.shortOfMemory, env.freeMemory, env.fitsInMemory = limiter, limiter.Short, limiter.Free, limiter.Fits
	env.govern = processors.NewGovernor().Rest
	m, err := startIn(ctx, env, c, logger)
	if errors.Is(err, state.ErrRestart) && !isUnclean(err) {
		logRestart(logger, err)
		return true, nil
	} else if err != nil {
		return false, startFailure(ctx, err, logger)
	}
	limiter.SetReserve(m.service.MemoryReserve)
	defer processors.AddSpare()() // after Start, which sizes its pools by GOMAXPROCS
	NotifyReady(environ, logger)
	following, unfollow := context.WithCancel(ctx)
	var follower sync.WaitGroup
	follower.Go(func() { garbage.follow(following) })
	defer follower.Wait()
	defer unfollow()
	return m.awaitEnd(ctx)
}

// awaitEnd closes the member when ctx ends, or when the member cannot continue. It has the results of runOnce.
func (m *Member) awaitEnd(ctx context.Context) (restart bool, err error) {
	select {
	case <-ctx.Done():
		m.logger.Info("received signal; shutting down")
		if err := m.Close(); err != nil {
			return false, err
		}
		m.logger.Info("stopped")
		return false, nil
	case err = <-m.Failed():
	}
	switch {
	case errors.Is(err, errRemoved):
		m.logger.Warn("the member has been permanently removed from the cluster", zap.Error(err))
		return false, m.Close()
	case errors.Is(err, state.ErrRestart):
		logRestart(m.logger, err)
		return true, m.Close()
	}
	// This is logged before Close, which may block on the failed part.
	m.logger.Error("stopping after an error", zap.Error(err))
	return false, store.Join(err, m.Close())
}

func logRestart(logger *zap.Logger, why error) {
	logger.Warn("memory low: restarting to install a snapshot", zap.Error(why), zap.Int64("memory-limit-bytes", memory.Usable()))
}

// startFailure returns the result of run for an error of Start. If a signal has ended ctx, only a failed close counts.
func startFailure(ctx context.Context, err error, logger *zap.Logger) error {
	if ctx.Err() == nil || isUnclean(err) {
		return err
	}
	logger.Info("stopped before clients were served", zap.Error(err))
	return nil
}

// isUnclean reports whether Close has failed after an error of Start.
func isUnclean(err error) bool {
	_, ok := errors.AsType[*uncleanStart](err)
	return ok
}
