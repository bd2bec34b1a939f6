package member

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	testmember "etcd.alt/test/member"
)

const (
	readyWithin = 2 * time.Minute
	stopWithin  = time.Minute
	askPause    = 5 * time.Millisecond
	// portTries limits the attempts to start a member. A start is retried only if another process has
	// taken a port that was free a moment before.
	portTries = 5
	logTail   = 4 << 10
)

// Member is a member and its process. Only one goroutine may use it, except for Dial and the
// methods that only read.
type Member struct {
	kind                 Kind
	dir                  string
	address, peerAddress string
	process              *process // nil while it does not run
	proxy                *process // nil without a proxy
	proxyAddress         string
}

// Start starts a member with an empty data directory and returns when it serves.
func Start(kind Kind) (*Member, error) {
	var last error
	for range portTries {
		dir, err := os.MkdirTemp("", "etcd-"+kind.Name+"-")
		if err != nil {
			return nil, err
		}
		m := &Member{kind: kind, dir: dir}
		if m.address, m.peerAddress, err = freeAddresses(); err == nil {
			m.proxyAddress, _, err = freeAddresses()
		}
		if err == nil {
			err = m.Up()
		}
		if err == nil {
			return m, nil
		}
		last = err
		m.Close()
		if !taken(err) {
			break
		}
	}
	return nil, last
}

// taken reports whether another process has taken the port.
func taken(err error) bool { return strings.Contains(err.Error(), "address already in use") }

// freeAddresses returns two free addresses of the loopback.
func freeAddresses() (client, peer string, err error) {
	if client, err = testmember.Address(); err != nil {
		return "", "", err
	}
	peer, err = testmember.Address()
	return client, peer, err
}

// Name returns the name of the member's kind.
func (m *Member) Name() string { return m.kind.Name }

// Address returns the address for clients, as host:port. If there is a proxy, it is the proxy's.
func (m *Member) Address() string {
	if m.kind.through != "" {
		return m.proxyAddress
	}
	return m.address
}

// URL returns the URL for clients.
func (m *Member) URL() string { return m.scheme() + m.Address() }

// ownURL returns the URL on which the member itself listens for clients.
func (m *Member) ownURL() string { return m.scheme() + m.address }

func (m *Member) scheme() string {
	if m.kind.dial != nil {
		return "https://"
	}
	return "http://"
}

func (m *Member) dataDir() string { return filepath.Join(m.dir, "data") }
func (m *Member) logFile() string { return filepath.Join(m.dir, "log") }

// Up starts a stopped member with its data, and returns when it serves.
func (m *Member) Up() error {
	if err := m.launch(); err != nil {
		return err
	}
	return m.serves()
}

// launch starts the process and returns at once.
func (m *Member) launch() (err error) {
	if m.process, err = startProcess(m.kind.Binary, m.kind.args(m), m.logFile()); err != nil {
		return err
	}
	return m.launchProxy()
}

// serves waits until the member serves. Its error includes the end of the member's log.
func (m *Member) serves() error {
	if err := m.ready(); err != nil {
		return fmt.Errorf("member: %s does not serve: %w; its log ends:\n%s", m.kind.Name, err, m.Log())
	}
	return nil
}

// ready waits until the member answers a get; ErrUserEmpty counts as an answer. It retries while the
// status is Unavailable, which a proxy returns for a moment after its member has restarted.
func (m *Member) ready() error {
	conn, err := m.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), readyWithin)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		err := status.Error(codes.Unavailable, "not asked yet")
		for ; status.Code(err) == codes.Unavailable && ctx.Err() == nil; time.Sleep(askPause) {
			err = conn.Invoke(ctx, "/etcdserverpb.KV/Range", &etcdserverpb.RangeRequest{Key: []byte("x")}, &etcdserverpb.RangeResponse{}, grpc.WaitForReady(true))
		}
		done <- err
	}()
	select {
	case err := <-done:
		if errors.Is(rpctypes.Error(err), rpctypes.ErrUserEmpty) {
			return nil
		}
		return err
	case <-m.process.exited:
		cancel()
		<-done
		return fmt.Errorf("exited: %w", m.process.err)
	}
}

// Dial returns a raw gRPC connection that does not retry calls and allows messages of up to 1 GiB.
func (m *Member) Dial() (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+m.Address(),
		grpc.WithTransportCredentials(m.transport()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30), grpc.MaxCallSendMsgSize(1<<30)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1, MaxDelay: 10 * time.Millisecond},
			MinConnectTimeout: time.Second,
		}))
}

func (m *Member) transport() credentials.TransportCredentials {
	if m.kind.dial != nil {
		return credentials.NewTLS(m.kind.dial)
	}
	return insecure.NewCredentials()
}

// Kill kills the process with SIGKILL.
func (m *Member) Kill() {
	if m.process != nil {
		m.process.kill()
		m.process = nil
	}
}

// Stop stops the process with SIGTERM. It returns an error unless the exit was clean.
func (m *Member) Stop() error {
	if m.process == nil {
		return errors.New("member: not running")
	}
	p := m.process
	m.process = nil
	return p.terminate()
}

// Running reports whether the process runs.
func (m *Member) Running() bool {
	if m.process == nil {
		return false
	}
	select {
	case <-m.process.exited:
		return false
	default:
		return true
	}
}

// Close kills the process and deletes all files of the member.
func (m *Member) Close() {
	m.Kill()
	if m.proxy != nil {
		m.proxy.kill()
	}
	os.RemoveAll(m.dir)
}

// Log returns the end of the process's log.
func (m *Member) Log() string {
	text, _ := os.ReadFile(m.logFile())
	return string(text[max(0, len(text)-logTail):])
}

// process is a child process that dies with its parent. exited is closed when the child has ended; err
// is valid only after that.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
	err    error
}

func startProcess(binary string, args []string, logFile string) (*process, error) {
	log, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(binary, args...)
	cmd.Env = withoutSettings(os.Environ())
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		if p.err == nil {
			p.err = errors.New("status 0")
		}
		close(p.exited)
	}()
	return p, nil
}

// withoutSettings removes the environment variables that would configure a member.
func withoutSettings(env []string) []string {
	var out []string
	for _, v := range env {
		if !strings.HasPrefix(v, "ETCD") {
			out = append(out, v)
		}
	}
	return out
}

func (p *process) kill() {
	p.cmd.Process.Kill()
	<-p.exited
}

func (p *process) terminate() error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.exited:
	case <-time.After(stopWithin):
		p.kill()
		return fmt.Errorf("member: still there %v after SIGTERM", stopWithin)
	}
	if s := p.cmd.ProcessState; !s.Success() {
		// A member that ends itself with the received signal has also stopped cleanly.
		if w, ok := s.Sys().(syscall.WaitStatus); !ok || w.Signal() != syscall.SIGTERM {
			return fmt.Errorf("member: ended with %v", s)
		}
	}
	return nil
}
