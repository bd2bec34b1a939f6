package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// kind is a kind of server: its name in the tables, and the function that returns its command
// for the data directory dir.
type kind struct {
	Name string
	argv func(dir, client, peer string) []string
	tls  bool // clients use TLS
	auth bool // clients log in
}

// quota is large enough for the data that any part of the benchmark writes between compactions.
const quota = "--quota-backend-bytes=8589934592"

// etcdKind returns the kind for a binary with upstream's flags, such as this program's.
func etcdKind(name, binary string, more ...string) kind {
	return kind{Name: name, argv: func(dir, client, peer string) []string {
		return append([]string{binary, quota,
			"--data-dir", filepath.Join(dir, "data"),
			"--listen-client-urls", clientURL(client), "--advertise-client-urls", clientURL(client),
			"--listen-peer-urls", "http://" + peer, "--initial-advertise-peer-urls", "http://" + peer,
			"--initial-cluster", "default=http://" + peer}, more...)
	}}
}

// secured returns k with TLS for clients. The server generates its own certificate.
func secured(k kind) kind {
	k.tls = true
	return k.with("--auto-tls")
}

// authenticated returns the kind with the flags for tokens, and with clients that log in.
func authenticated(k kind, flags []string) kind {
	k.auth = true
	return k.with(flags...)
}

// with returns the kind with more flags.
func (k kind) with(flags ...string) kind {
	if argv := k.argv; argv != nil {
		k.argv = func(dir, client, peer string) []string { return append(argv(dir, client, peer), flags...) }
	}
	return k
}

const secureScheme = "https://"

// clientURL returns the URL for a server's addr, which has a scheme only with TLS.
func clientURL(addr string) string {
	if strings.HasPrefix(addr, secureScheme) {
		return addr
	}
	return "http://" + addr
}

func echoKind(name, binary string) kind {
	return kind{Name: name, argv: func(dir, client, _ string) []string {
		return []string{binary, "-listen", client, "-sync", filepath.Join(dir, "sync")}
	}}
}

// server is a child process that can be restarted with the same data.
type server struct {
	kind
	dir    string
	addr   string // for clients; with secureScheme if they use TLS
	peer   string
	token  string // auth token for the calls of samples; "" for none
	cmd    *exec.Cmd
	exited chan struct{} // closed when cmd has ended
	peak   int64         // peak resident memory in bytes, across restarts
	absent error         // the reason why it cannot be measured
}

// newServer creates a server with a directory of its own in dir. It does not start it.
func newServer(dir string, k kind) (*server, error) {
	own, err := os.MkdirTemp(dir, strings.ReplaceAll(k.Name, " ", "-")+"-")
	if err != nil {
		return nil, err
	}
	s := &server{kind: k, dir: own}
	for _, addr := range []*string{&s.addr, &s.peer} {
		if *addr, err = member.Address(); err != nil {
			return nil, err
		}
	}
	if k.tls {
		s.addr = secureScheme + s.addr
	}
	return s, nil
}

// childAttr protects the children from the terminal's interrupt, because this process stops them itself. If this
// process dies, the kernel kills them. Strictly, Pdeathsig fires when the thread that created the child exits. That
// is safe, because Go ends a thread early only if a goroutine exits while locked to it.
func childAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// start starts the server and returns the time from exec to the first answered linearizable
// get.
func (s *server) start(ctx context.Context) (time.Duration, error) {
	out, err := os.OpenFile(s.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, err
	}
	defer out.Close()
	argv := s.argv(s.dir, s.addr, s.peer)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = out, out, childAttr()
	begin := time.Now()
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	exited := make(chan struct{})
	s.cmd, s.exited = cmd, exited
	go func() { cmd.Wait(); close(exited) }()
	if err := s.firstGet(ctx); err != nil {
		s.kill()
		return 0, fmt.Errorf("%s does not serve: %w; its log ends %q", s.Name, err, s.logTail())
	}
	return time.Since(begin), nil
}

// firstGet returns when a linearizable get was answered.
func (s *server) firstGet(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		if c, err := net.Dial("tcp", strings.TrimPrefix(s.addr, secureScheme)); err == nil {
			c.Close()
			break
		}
		if err := s.pause(ctx); err != nil {
			return err
		}
	}
	d, err := dial(s.addr, 1, 1)
	if err != nil {
		return err
	}
	defer d.close()
	for {
		req := &etcdserverpb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00"), Limit: 1}
		err := d.conns[0].Invoke(ctx, pathRange, req, &etcdserverpb.RangeResponse{}, grpc.WaitForReady(true))
		if err == nil {
			return nil
		}
		if p := s.pause(ctx); p != nil {
			return errors.Join(p, err)
		}
	}
}

// pause waits a millisecond. It returns an error if the server has exited or ctx has ended.
func (s *server) pause(ctx context.Context) error {
	select {
	case <-s.exited:
		return errors.New("it has ended")
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Millisecond):
		return nil
	}
}

// authorized returns a context for calls with the token of s, if it has one.
func (s *server) authorized(ctx context.Context) context.Context {
	if s.token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "token", s.token)
}

func (s *server) logPath() string { return filepath.Join(s.dir, "log") }

func (s *server) logTail() string {
	b, _ := os.ReadFile(s.logPath())
	return string(b[max(0, len(b)-400):])
}

// running returns nil if s was started and can be measured, otherwise the reason.
func (s *server) running() error {
	if s.absent != nil {
		return s.absent
	}
	select {
	case <-s.exited:
		return fmt.Errorf("it has ended; its log ends %q", s.logTail())
	default:
		return nil
	}
}

func (s *server) cpu() (time.Duration, error) { return processCPU(s.cmd.Process.Pid) }

// memory returns the present memory, and updates the peak.
func (s *server) memory() (memory, error) {
	m, err := processMemory(s.cmd.Process.Pid)
	s.peak = max(s.peak, m.Peak)
	return m, err
}

// stop stops the server with SIGTERM. After a minute it kills the server and returns an error.
func (s *server) stop() error {
	if err := s.running(); err != nil {
		return err
	}
	s.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-s.exited:
		return nil
	case <-time.After(time.Minute):
		s.kill()
		return fmt.Errorf("%s did not stop within a minute", s.Name)
	}
}

// kill kills the server with SIGKILL.
func (s *server) kill() {
	if s.cmd != nil {
		s.cmd.Process.Kill()
		<-s.exited
	}
}
