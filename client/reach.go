package client

import (
	"context"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// Reach blocks until there is a connection to an endpoint. If there is none within DialTimeout, or
// before ctx ends, the error has the endpoints and the reason. Use it before calls that have no
// deadline, such as a watch.
func (c *Client) Reach(ctx context.Context) error {
	timed, cancel := context.WithTimeout(ctx, c.config.DialTimeout)
	defer cancel()
	for {
		state := c.conn.GetState()
		switch state {
		case connectivity.Ready:
			return nil
		case connectivity.Shutdown:
			return ErrClosed
		case connectivity.Idle:
			c.conn.Connect()
		}
		if c.conn.WaitForStateChange(timed, state) {
			continue
		}
		text := c.unreachable()
		if err := ctx.Err(); err != nil {
			return &ended{err, text}
		}
		return fmt.Errorf("client: within %v %s", c.config.DialTimeout, text)
	}
}

// openStream opens a bidirectional stream, and blocks until there is a connection for it. Such a stream has no deadline that
// would report the reason, so a wait beyond DialTimeout is logged.
func (c *Client) openStream(ctx context.Context, m method) (grpc.ClientStream, error) {
	defer time.AfterFunc(c.config.DialTimeout, func() {
		c.tasks.Go(func() {
			if c.conn.GetState() != connectivity.Ready {
				c.logger.Warn("waiting for a member to answer", zap.String("method", m.path), zap.String("error", c.unreachable()))
			}
		})
	}).Stop()
	return c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, m.path)
}

// unreachable returns a text with the endpoints, and the reason why there is no connection to them.
func (c *Client) unreachable() string {
	text := "no connection to " + strings.Join(c.Endpoints(), ", ")
	if reason := c.refusal(); reason != "" {
		text += ": " + reason
	}
	return text
}

// refusalPatience is the time that gRPC gets to report the reason of a failed connection.
const refusalPatience = time.Second

// refusal returns why the last attempt to connect has failed; "" if none has.
func (c *Client) refusal() string {
	if c.conn.GetState() != connectivity.TransientFailure {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), refusalPatience)
	defer cancel()
	// A stream that does not wait for a connection fails with the reason, and nothing is
	// sent.
	_, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, methodWatch.path, grpc.WaitForReady(false))
	if err == nil || ctx.Err() != nil {
		return ""
	}
	return status.Convert(err).Message()
}
