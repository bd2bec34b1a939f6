package server

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"etcd.alt/api/version"
	"etcd.alt/internal/datadir"
)

// Main runs a member until a signal stops it, and returns the exit status: 0 after a
// clean stop, 1 after an error, 2 for a command line that cannot be read.
func Main(args, environ []string, stdout, stderr io.Writer) int {
	datadir.UnmaskOwner()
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
