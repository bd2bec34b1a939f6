// Package signals turns the signals that stop a program into the end of a context, and keeps blocked output from delaying the exit.
package signals

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// repeatWindow is how long further signals are ignored after the first one. Some programs,
// such as timeout(1), send a signal to the process and to its group.
const repeatWindow = time.Second

// Context returns a context that the first SIGINT or SIGTERM cancels. A signal that comes at least a second later
// ends the process at once. The caller must call stop, which restores the default handling.
func Context() (ctx context.Context, stop context.CancelFunc) {
	ctx, stop = signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, func() { time.AfterFunc(repeatWindow, stop) })
	return ctx, stop
}
