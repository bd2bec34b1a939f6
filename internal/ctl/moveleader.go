package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"etcd.alt/client"
)

func (t *tool) moveLeaderCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "move-leader <memberID>",
		Short: "Transfer leadership to a member",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return badArguments("move-leader command needs 1 argument")
			}
			to, err := strconv.ParseUint(args[0], 16, 64)
			if err != nil {
				return badArguments("bad member ID arg (%w), expecting ID in Hex", err)
			}
			return t.moveLeader(cmd.Context(), to)
		},
	}
}

func (t *tool) moveLeader(ctx context.Context, to uint64) error {
	endpoints, err := t.endpoints(ctx)
	if err != nil {
		return err
	}
	config, err := t.config(endpoints)
	if err != nil {
		return err
	}
	leader, endpoint, err := t.findLeader(ctx, config)
	if err != nil {
		return err
	}
	config.Endpoints = []string{endpoint}
	c, err := newClient(ctx, config)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, t.global.commandTimeout)
	defer cancel()
	res, err := c.MoveLeader(ctx, to)
	if err != nil {
		return err
	}
	return t.show(shown{
		simple: func(w io.Writer) { fmt.Fprintf(w, "Leadership transferred from %x to %x\n", leader, to) },
		json:   func() any { return jsonEmpty{toJSONHeader(res.Header)} },
		proto:  res,
	})
}

// findLeader returns the member ID and the endpoint of the leader. It asks all endpoints at once, so that a lost
// member delays nothing. It fails if none of those that answer is the leader.
func (t *tool) findLeader(ctx context.Context, config client.Config) (uint64, string, error) {
	c, err := t.connectForEach(ctx, config.Endpoints)
	if err != nil {
		return 0, "", err
	}
	defer c.Close()
	type answer struct {
		endpoint string
		status   *client.StatusResponse
		err      error
	}
	answers := make(chan answer, len(config.Endpoints))
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, e := range config.Endpoints {
		asking.Go(func() {
			status, err := t.statusOf(ctx, c, e)
			answers <- answer{e, status, err}
		})
	}
	for range config.Endpoints {
		switch a := <-answers; {
		case errors.Is(a.err, context.Canceled):
			return 0, "", a.err
		case a.err != nil:
			t.log.Warn("failed to get endpoint status", zap.String("endpoint", a.endpoint), zap.Error(a.err))
		case a.status.Leader != 0 && a.status.Leader == a.status.Header.GetMemberId():
			return a.status.Leader, a.endpoint, nil
		}
	}
	return 0, "", badArguments("no leader endpoint given at %v", config.Endpoints)
}

// statusOf returns the status of an endpoint, within the timeout of a command.
func (t *tool) statusOf(ctx context.Context, c *client.Client, endpoint string) (*client.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, t.global.commandTimeout)
	defer cancel()
	return c.Status(ctx, endpoint)
}
