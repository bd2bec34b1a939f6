package main

import (
	"fmt"
	"io"
	"net"
	"os"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"etcd.alt/internal/gateway"
	"etcd.alt/internal/grpcproxy"
	"etcd.alt/internal/memory"
	"etcd.alt/internal/signals"
	"etcd.alt/server"
)

func isProxy(command string) bool { return command == "gateway" || command == "grpc-proxy" }

// proxy runs "etcd gateway" or "etcd grpc-proxy" until a signal stops it, and returns the exit status. After
// a second, another signal ends the process at once.
func proxy(args []string, stderr io.Writer) int {
	ctx, stop := signals.Context()
	defer stop()
	root := &cobra.Command{Use: "etcd", SilenceUsage: true, SilenceErrors: true, CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true}}
	logger, err := proxyLogger(false)
	if err != nil {
		fmt.Fprintf(stderr, "etcd: %v\n", err)
		return 1
	}
	defer logger.Sync()
	defer memory.StartLimiter(logger).Stop()
	ready := func(net.Addr) { server.NotifyReady(os.Environ(), logger) }
	root.AddCommand(gateway.Command(logger, ready), grpcproxy.Command(proxyLogger, ready))
	root.SetArgs(args)
	if err := root.ExecuteContext(ctx); err != nil {
		fmt.Fprintf(stderr, "etcd: %v\n", err)
		return 1
	}
	return 0
}

// proxyLogger returns a logger with a member's defaults.
func proxyLogger(debug bool) (*zap.Logger, error) {
	c := server.Default()
	if debug {
		c.LogLevel = "debug"
	}
	return server.NewLogger(c)
}
