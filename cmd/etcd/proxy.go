package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"etcd.alt/internal/gateway"
	"etcd.alt/internal/grpcproxy"
	"etcd.alt/server"
)

func isProxy(command string) bool { return command == "gateway" || command == "grpc-proxy" }

// proxy runs "etcd gateway" or "etcd grpc-proxy" until a signal stops it, and returns the exit status. After
// a second, another signal ends the process at once.
func proxy(args []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, stop) }) // timeout(1) sends two signals
	root := &cobra.Command{Use: "etcd", SilenceUsage: true, SilenceErrors: true, CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true}}
	logger, err := proxyLogger(false)
	if err != nil {
		fmt.Fprintf(os.Stderr, "etcd: %v\n", err)
		return 1
	}
	defer logger.Sync()
	ready := func(net.Addr) { server.NotifyReady(os.Environ(), logger) }
	root.AddCommand(gateway.Command(logger, ready), grpcproxy.Command(proxyLogger, ready))
	root.SetArgs(args)
	if err := root.ExecuteContext(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "etcd: %v\n", err)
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
