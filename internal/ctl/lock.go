package ctl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"etcd.alt/client/concurrency"
)

// errSessionExpired is returned if the lease of a lock is lost.
var errSessionExpired = errors.New("session expired")

func (t *tool) lockCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lock [options] <lockname> [exec-command arg1 arg2 ...]",
		Short: "Acquire a lock and hold it until a signal arrives or a command has ended",
		Long: `Acquire a lock and hold it until a signal arrives.

The command runs while the lock is held. ETCD_LOCK_KEY has the key of the lock, and
ETCD_LOCK_REV its creation revision, which is higher for each new owner. Options of
the command must follow --. etcdctl passes signals on to the command, and exits with
its status. If the lease of the lock is lost, the command gets SIGTERM. On Linux, if a
signal ends a script, the lock is held until its processes have ended.`,
	}
	ttl := cmd.Flags().Int("ttl", 10, "TTL in seconds: others get the lock if its owner is silent for that long")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return badArguments("lock takes a lock name argument and an optional command to execute")
		}
		if *ttl <= 0 {
			*ttl = 60 // as with upstream
		}
		// runLocked forwards these signals to the command. Until the command starts, a signal only cancels the context.
		signals := make(chan os.Signal, 8)
		if len(args) > 1 { // otherwise a second signal must end the process
			signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
			defer signal.Stop(signals)
		}
		return t.inSession(cmd.Context(), *ttl, errSessionExpired, func(ctx context.Context, s *concurrency.Session) error {
			m := concurrency.NewMutex(s, args[0])
			locked := context.AfterFunc(ctx, func() { signal.Stop(signals) }) // a second signal may cut the cleanup short
			err := m.Lock(ctx)
			if locked(); err != nil {
				return err
			}
			if len(args) > 1 {
				return t.runLocked(ctx, s, m, args[1:], signals)
			}
			if err := t.showHeld(ctx, s, m.Key(), errSessionExpired); err != nil {
				return err
			}
			<-ctx.Done()
			return nil
		})
	}
	return cmd
}

// runLocked runs a command while the lock is held. It returns when the command has ended, even
// after a signal, because the command needs the lock until then. The status of the command is returned as a *failure, also if it is 0.
func (t *tool) runLocked(ctx context.Context, s *concurrency.Session, m *concurrency.Mutex, command []string, signals chan os.Signal) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = t.input.from, behind(t.stdout), behind(t.stderr)
	cmd.Env = append(slices.Clip(t.environ), "ETCD_LOCK_KEY="+m.Key(), fmt.Sprintf("ETCD_LOCK_REV=%d", m.Revision()))
	for _, other := range passedSignals() {
		if !signal.Ignored(other) { // the command inherits an ignored signal, as under nohup
			signal.Notify(signals, other)
		}
	}
	// The kernel ties the command to the thread that starts it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = endWithParent()
	left := adoptOrphans()
	defer left.close()
	if err := cmd.Start(); err != nil {
		return err
	}
	return statusOf(t.supervise(cmd, left, signals, s.Done())) // ctx does not show the loss after a signal has ended it
}

// supervise passes signals on to a running command, sends SIGTERM when lost is closed, and returns the result of Cmd.Wait. If a
// signal kills the command, or it fails after one, supervise also ends its orphans: a shell leaves its current command running.
func (t *tool) supervise(cmd *exec.Cmd, left *orphans, signals chan os.Signal, lost <-chan struct{}) error {
	pid, ended := cmd.Process.Pid, make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for signalled := false; ; {
		var got os.Signal
		select {
		case err := <-ended:
			if _, killed := killedBy(err); killed || lost == nil || err != nil && (signalled || hasSignal(signals)) {
				left.end(pid, signals)
			}
			return err
		case <-left.exited:
			left.reap(pid)
			continue
		case got = <-signals:
		case <-lost:
			lost, got = nil, syscall.SIGTERM
		}
		if !signalled {
			signalled = true
			left.spare(pid)
		}
		// A terminal sends the signals of its keys to the command directly.
		if typed := got == os.Interrupt || got == syscall.SIGQUIT; !typed || !t.onTerminal() {
			_ = cmd.Process.Signal(got) // the command may have ended
		}
	}
}

// hasSignal reports whether a signal has arrived, and takes it. After a signal to the process group, the command may end before
// the runtime has delivered that signal.
func hasSignal(signals <-chan os.Signal) bool {
	flush := make(chan os.Signal, 1)
	signal.Notify(flush, syscall.SIGTERM)
	signal.Stop(flush) // waits for the signals that are being delivered
	select {
	case <-signals:
		return true
	default:
		return false
	}
}

// statusOf converts the result of Cmd.Wait to an error with the exit status that a shell would
// report.
func statusOf(err error) error {
	if err == nil { // a failed release must not replace this status: a script would run the command again
		return &failure{status: 0}
	}
	if by, killed := killedBy(err); killed {
		return &failure{status: 128 + int(by)}
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return &failure{status: exit.ExitCode()}
	}
	return err
}

// killedBy reports whether the result of Cmd.Wait means that a signal has ended the command, and returns that signal.
func killedBy(err error) (syscall.Signal, bool) {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		if w, ok := exit.Sys().(syscall.WaitStatus); ok && w.Signaled() {
			return w.Signal(), true
		}
	}
	return 0, false
}
