package ctl

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"etcd.alt/client"
)

func (t *tool) alarmCommand() *cobra.Command {
	list := &cobra.Command{
		Use:   "list",
		Short: "List the active alarms",
		Args:  refuseArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.AlarmList(ctx)
				if err != nil {
					return err
				}
				return t.show(t.shownAlarms(res, res.Header))
			})
		},
	}
	disarm := &cobra.Command{
		Use:   "disarm",
		Short: "Disarm all alarms",
		Args:  refuseArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.run(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				ended, err := disarmAll(ctx, c)
				if err != nil {
					return err
				}
				return t.show(t.shownAlarms(ended, &client.ResponseHeader{}))
			})
		},
	}
	return group("alarm", "Commands about alarms", list, disarm)
}

// disarmAll disarms all alarms and returns them. The result has no header, because it combines
// several answers.
func disarmAll(ctx context.Context, c *client.Client) (*client.AlarmResponse, error) {
	active, err := c.AlarmList(ctx)
	if err != nil {
		return nil, err
	}
	ended := &client.AlarmResponse{}
	for _, a := range active.Alarms {
		res, err := c.AlarmDisarm(ctx, a)
		if err != nil {
			return nil, err
		}
		ended.Alarms = append(ended.Alarms, res.Alarms...)
	}
	return ended, nil
}

// shownAlarms returns the output of r. header is used only for --write-out=fields: disarm prints a header of zeros in that
// format, but no header in JSON.
func (t *tool) shownAlarms(r *client.AlarmResponse, header *client.ResponseHeader) shown {
	return shown{
		simple: func(w io.Writer) {
			for _, a := range r.Alarms {
				fmt.Fprintf(w, "memberID:%d alarm:%v\n", a.MemberID, a.Alarm)
			}
		},
		fields: func(w io.Writer) {
			t.fieldHeader(w, header)
			for _, a := range r.Alarms {
				fmt.Fprintf(w, "\"MemberID\" : %s\n\"AlarmType\" : %v\n\n", t.idText(a.MemberID), a.Alarm)
			}
		},
		json:  func() any { return toJSONAlarms(r) },
		proto: r,
	}
}
