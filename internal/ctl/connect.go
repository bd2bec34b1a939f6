package ctl

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.org/x/term"

	"etcd.alt/client"
	"etcd.alt/internal/cert"
	"etcd.alt/internal/dial"
)

// connect returns a client for the configured endpoints. The caller closes it.
func (t *tool) connect(ctx context.Context) (*client.Client, error) {
	endpoints, err := t.endpoints(ctx)
	if err != nil {
		return nil, err
	}
	return t.connectTo(ctx, endpoints)
}

func (t *tool) connectTo(ctx context.Context, endpoints []string) (*client.Client, error) {
	c, err := t.config(endpoints)
	if err != nil {
		return nil, err
	}
	return newClient(ctx, c)
}

// connectForEach returns a client for calls to single endpoints (Status, HashKV, Defragment). A client cannot mix TLS
// and plain endpoints, so it is configured only with those of the same kind as the first. The calls to single endpoints
// can still go to endpoints of either kind. The caller closes the client.
func (t *tool) connectForEach(ctx context.Context, endpoints []string) (*client.Client, error) {
	c, err := t.config(endpoints)
	if err != nil {
		return nil, err
	}
	c.Endpoints = slices.DeleteFunc(slices.Clone(endpoints), func(e string) bool { return usesTLS(e, c) != usesTLS(endpoints[0], c) })
	return newClient(ctx, c)
}

// usesTLS reports whether a client uses TLS for an endpoint.
func usesTLS(endpoint string, c client.Config) bool {
	scheme, _, _ := strings.Cut(endpoint, ":")
	switch scheme {
	case "https", "unixs":
		return true
	case "http", "unix":
		return false
	}
	return c.GetTLS != nil
}

func newClient(ctx context.Context, c client.Config) (*client.Client, error) {
	cl, err := client.New(ctx, c)
	if err != nil {
		return nil, &failure{exitConnection, err}
	}
	return cl, nil
}

// longestDial is the dial timeout from which reach does not double it any more.
const longestDial = 15 * time.Second

// reach does the same as connect, for commands that run until they are stopped, such as watch.
// It blocks until a member answers or ctx ends, and logs the reason for waiting.
func (t *tool) reach(ctx context.Context) (*client.Client, error) {
	endpoints, err := t.endpoints(ctx)
	if err != nil {
		return nil, err
	}
	config, err := t.config(endpoints)
	if err != nil {
		return nil, err
	}
	var c *client.Client // it stays, because a new one would begin a slow lookup again
	logged := ""
	for {
		if c == nil {
			c, err = newClient(ctx, config)
		}
		if c != nil {
			if err = c.Reach(ctx); err == nil || ctx.Err() != nil {
				return c, nil
			}
		} else if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return nil, err // for example after a refused login
		} else if config.DialTimeout < longestDial {
			config.DialTimeout *= 2 // a new client repeats the handshakes and the login, which may all be slow
		}
		if err.Error() != logged {
			logged = err.Error()
			t.log.Warn("waiting for a member to answer", zap.Error(err))
		}
	}
}

// endedBy returns nil if ctx has ended, and otherwise err. A signal is the normal end of a command that runs
// until it is stopped.
func endedBy(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// config returns the connection settings of the global flags for these endpoints.
func (t *tool) config(endpoints []string) (client.Config, error) {
	g := &t.global
	c := client.Config{
		Endpoints:            endpoints,
		DialTimeout:          g.dialTimeout,
		DialKeepAliveTime:    g.keepAliveTime,
		DialKeepAliveTimeout: g.keepAliveTimeout,
		MaxCallSendMsgSize:   g.maxRequestBytes,
		MaxCallRecvMsgSize:   g.maxRecvBytes,
		Token:                g.token,
		Logger:               t.log,
	}
	if err := t.checkFormat(); err != nil {
		return c, err
	}
	var err error
	if c.GetTLS, err = t.tls(c.Endpoints); err != nil {
		return c, &failure{exitArguments, err}
	}
	if c.Username, c.Password, err = t.credentials(); err != nil {
		return c, err
	}
	return c, nil
}

// endpoints returns the values of --endpoints, or the endpoints that --discovery-srv finds.
func (t *tool) endpoints(ctx context.Context) ([]string, error) {
	g := &t.global
	if g.discoverySRV != "" {
		ctx, cancel := context.WithTimeout(ctx, max(g.dialTimeout, dial.LookupTimeout))
		defer cancel()
		all, err := client.SRV{Domain: g.discoverySRV, Service: g.discoverySRVName, Insecure: g.insecureDiscovery}.Endpoints(ctx)
		if err != nil {
			return nil, &failure{exitConnection, fmt.Errorf("--discovery-srv: %w", err)}
		}
		return all, nil
	}
	var all []string
	for _, e := range g.endpoints {
		if e = strings.TrimSpace(e); e != "" {
			all = append(all, e)
		}
	}
	if len(all) == 0 {
		return nil, badArguments("--endpoints is empty")
	}
	return all, nil
}

// tls returns a function for client.Config.GetTLS, or nil if TLS is not used. A command may run longer than its certificate is valid.
func (t *tool) tls(endpoints []string) (func() *tls.Config, error) {
	g := &t.global
	if (g.cert == "") != (g.key == "") {
		return nil, errors.New("--cert and --key must be given together")
	}
	wanted := !g.insecureTransport || g.cert != "" || g.cacert != ""
	for _, e := range endpoints {
		wanted = wanted || strings.HasPrefix(e, "https:") || strings.HasPrefix(e, "unixs:")
	}
	if !wanted {
		return nil, nil
	}
	files, err := cert.NewClient(cert.ClientOptions{
		Files:      cert.Files{Cert: g.cert, CertName: "--cert", Key: g.key, KeyName: "--key", CA: g.cacert, CAName: "--cacert"},
		SkipVerify: g.insecureSkipVerify,
		Logger:     t.log,
	})
	if err != nil {
		return nil, err
	}
	return func() *tls.Config {
		c := files.Config()
		c.ServerName = g.discoverySRV // SRV records can be forged, so the certificate must name the discovery domain
		return c
	}, nil
}

// credentials returns the user and the password. It asks for the password if it is missing.
func (t *tool) credentials() (user, password string, err error) {
	g := &t.global
	switch {
	case g.token != "" && (g.user != "" || g.password != ""):
		return "", "", badArguments("--auth-jwt-token excludes --user and --password")
	case g.user == "" && g.password != "":
		return "", "", badArguments("--password needs --user")
	case g.lacksPassword():
		// Keep the password, so that a command with several connections prompts only once.
		g.password, err = t.readPassword("Password: ")
	case g.password == "":
		user, password, _ = strings.Cut(g.user, ":")
		return user, password, nil
	}
	return g.user, g.password, err
}

// lacksPassword reports whether the flags have a user without a password.
func (g *globalFlags) lacksPassword() bool {
	return g.user != "" && g.password == "" && !strings.Contains(g.user, ":")
}

// maxPassword limits the length of a password that is read from stdin when stdin is not a terminal.
const maxPassword = 1 << 10

// readPassword reads a line, without echo if stdin is a terminal. The prompt goes to stderr.
func (t *tool) readPassword(prompt string) (string, error) {
	fmt.Fprint(t.stderr, prompt)
	line, err := t.readSecret()
	if prompt != "" {
		fmt.Fprintln(t.stderr)
	}
	if err != nil && !(errors.Is(err, io.EOF) && line != "") {
		return "", badInput("read the password: %w", err)
	}
	return line, nil
}

// onTerminal reports whether stdin is a terminal.
func (t *tool) onTerminal() bool {
	f, ok := t.input.from.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

func (t *tool) readSecret() (string, error) {
	if t.onTerminal() {
		return readUnseen(int(t.input.from.(*os.File).Fd()))
	}
	t.input.bytewise = true // the rest of stdin may be for the command of a lock
	defer func() { t.input.bytewise = false }()
	return t.readLine(maxPassword)
}

// readUnseen reads a line from a terminal without echo. On a signal it restores the terminal and
// returns at once. The read then continues in the background, but the process is about to exit.
func readUnseen(terminal int) (string, error) {
	before, err := term.GetState(terminal)
	if err != nil {
		return "", err
	}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(interrupted)
	type answer struct {
		line []byte
		err  error
	}
	read := make(chan answer, 1)
	go func() {
		line, err := term.ReadPassword(terminal)
		read <- answer{line, err}
	}()
	select {
	case a := <-read:
		return string(a.line), a.err
	case <-interrupted:
		return "", errors.Join(errInterrupted, term.Restore(terminal, before))
	}
}

// run runs do with a client, within the timeout of a command.
func (t *tool) run(ctx context.Context, do func(ctx context.Context, c *client.Client) error) error {
	c, err := t.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, t.global.commandTimeout)
	defer cancel()
	return do(ctx, c)
}

// every returns the client URLs of all members if cluster is set, and otherwise the configured endpoints.
func (t *tool) every(ctx context.Context, cluster bool) ([]string, error) {
	if !cluster {
		return t.endpoints(ctx)
	}
	var all []string
	err := t.run(ctx, func(ctx context.Context, c *client.Client) error {
		members, err := c.MemberList(ctx)
		if err != nil {
			return fmt.Errorf("failed to fetch endpoints from etcd cluster member list: %w", err)
		}
		for _, m := range members.Members {
			all = append(all, m.ClientURLs...)
		}
		return nil
	})
	return all, err
}
