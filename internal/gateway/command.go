package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"etcd.alt/internal/cert"
	"etcd.alt/internal/descriptors"
	"etcd.alt/internal/dial"
	"etcd.alt/internal/srv"
)

// settings are the flags of "etcd gateway start".
type settings struct {
	listenAddr        string
	endpoints         []string
	discoverySRV      string
	discoverySRVName  string
	insecureDiscovery bool
	trustedCAFile     string
	retryDelay        time.Duration
	resolver          srv.Resolver
}

// Command returns "etcd gateway". ready is called with the listener's address when clients are
// served. The command runs until its context ends.
func Command(logger *zap.Logger, ready func(net.Addr)) *cobra.Command {
	s := &settings{resolver: net.DefaultResolver}
	start := &cobra.Command{
		Use:   "start",
		Short: "start the gateway",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				logger.Warn("ignoring arguments that are no flags", zap.Strings("arguments", args))
			}
			if err := s.run(cmd.Context(), logger, ready); err != nil {
				return err
			}
			logger.Info("stopped")
			return nil
		},
	}
	f := start.Flags()
	f.StringVar(&s.listenAddr, "listen-addr", "127.0.0.1:23790", "listen address")
	f.StringSliceVar(&s.endpoints, "endpoints", []string{"127.0.0.1:2379"}, "comma separated etcd cluster endpoints")
	f.StringVar(&s.discoverySRV, "discovery-srv", "", "DNS domain whose SRV records name the endpoints")
	f.StringVar(&s.discoverySRVName, "discovery-srv-name", "", "service name to query when using DNS discovery")
	f.BoolVar(&s.insecureDiscovery, "insecure-discovery", false, "accept SRV records of endpoints without TLS, and do not verify endpoints")
	f.StringVar(&s.trustedCAFile, "trusted-ca-file", "", "path to the CA file that verifies the endpoints of --discovery-srv")
	f.DurationVar(&s.retryDelay, "retry-delay", time.Minute, "delay before a failed endpoint is tried again")
	gateway := &cobra.Command{Use: "gateway <subcommand>", Short: "gateway related command"}
	gateway.AddCommand(start)
	return gateway
}

func (s *settings) run(ctx context.Context, logger *zap.Logger, ready func(net.Addr)) error {
	endpoints, err := s.addresses(ctx)
	if err != nil {
		return err
	}
	shares, err := descriptors.Current()
	if err != nil {
		return err
	}
	// A client takes two descriptors: its own connection, and one to a member.
	o := Options{Endpoints: endpoints, RetryDelay: s.retryDelay, Connections: max(shares.Clients/2, 1), Logger: logger}
	if s.discoverySRV != "" && s.trustedCAFile != "" && !s.insecureDiscovery {
		if err := s.verifyAll(ctx, &o); err != nil {
			return err
		}
	}
	g, err := New(o)
	if err != nil {
		return err
	}
	defer g.Close()
	l, err := net.Listen("tcp", s.listenAddr)
	if err != nil {
		return fmt.Errorf("--listen-addr: %w", err)
	}
	logger.Info("ready to proxy client requests", zap.Stringer("listen-addr", l.Addr()), zap.Strings("endpoints", o.Endpoints))
	ready(l.Addr())
	stop := context.AfterFunc(ctx, g.Close)
	defer stop()
	return g.Serve(l)
}

// addresses returns the endpoints as host:port: those of the SRV records if there is a domain, and otherwise those of
// --endpoints.
func (s *settings) addresses(ctx context.Context) ([]string, error) {
	if s.discoverySRV == "" {
		var all []string
		for _, e := range s.endpoints {
			address, err := hostPort(e)
			if err != nil {
				return nil, fmt.Errorf("--endpoints: %w", err)
			}
			all = append(all, address)
		}
		return all, nil
	}
	urls, err := srv.Clients(ctx, s.resolver, s.discoverySRV, s.discoverySRVName, s.insecureDiscovery)
	if err != nil {
		return nil, fmt.Errorf("--discovery-srv=%s: %w", s.discoverySRV, err)
	}
	var all []string
	for _, u := range urls {
		all = append(all, u.Host)
	}
	return all, nil
}

// verifyAll moves the endpoints that show no certificate from the CA in --trusted-ca-file to o.Unverified. DNS answers can be
// forged, so without this check the gateway could forward client data to any host.
func (s *settings) verifyAll(ctx context.Context, o *Options) error {
	client, err := cert.NewClient(cert.ClientOptions{Files: cert.Files{CA: s.trustedCAFile}, Logger: o.Logger})
	if err != nil {
		return err
	}
	var failures []error
	o.Unverified = map[string]func(context.Context) error{}
	o.Endpoints = slices.DeleteFunc(o.Endpoints, func(address string) bool {
		verify := func(ctx context.Context) error { return s.verify(ctx, client, url.URL{Host: address}) }
		err := verify(ctx)
		if err != nil {
			o.Logger.Warn("ignoring a discovered endpoint until it can be verified", zap.String("endpoint", address), zap.Error(err))
			failures = append(failures, fmt.Errorf("%s: %w", address, err))
			o.Unverified[address] = verify
		}
		return err != nil
	})
	if len(o.Endpoints) == 0 {
		return fmt.Errorf("--discovery-srv=%s: no endpoint can be verified: %w", s.discoverySRV, errors.Join(failures...))
	}
	return nil
}

// verify makes a TLS handshake with an endpoint. Its certificate must be valid for its host, or
// for the domain of the SRV records.
func (s *settings) verify(ctx context.Context, client *cert.Client, u url.URL) (err error) {
	for _, name := range []string{u.Hostname(), s.discoverySRV} {
		config := client.Config()
		config.ServerName = name
		err = handshake(ctx, u.Host, config)
		if failed, ok := errors.AsType[*net.OpError](err); err == nil || ok && failed.Op == "dial" {
			return err
		}
	}
	return err
}

// handshake makes a TLS connection, and closes it.
func handshake(ctx context.Context, address string, config *tls.Config) error {
	c, err := dial.Dialer{Timeout: dialTimeout}.DialTCP(ctx, address)
	if err != nil {
		return err
	}
	secure := tls.Client(c, config)
	defer secure.Close()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return secure.HandshakeContext(ctx)
}

// hostPort returns the address of an endpoint, which may be a URL.
func hostPort(endpoint string) (string, error) {
	address := endpoint
	if _, rest, found := strings.Cut(endpoint, "://"); found {
		address = dial.FromURL(strings.TrimSuffix(rest, "/"))
	}
	if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" {
		return "", fmt.Errorf("%q: expected host:port or a URL", endpoint)
	}
	return address, nil
}
