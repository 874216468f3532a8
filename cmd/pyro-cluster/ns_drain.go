package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func newNSDrain(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "drain GROUP MEMBER",
		Short: "Take a member of an object group out of service",
		Long: `drain takes a member out of service until you run "ns resume".  MEMBER is an id, a URI or host:port.  The server keeps running and finishes its current calls.  It gets
new calls only if all members in service are dead.  The member stays drained if it restarts with the same id within a day.  The last ready member cannot be drained.`,
		Example: "  pyro-cluster ns drain bank PYRO:bank@10.0.0.7:7000",
		Args:    env.Exactly("GROUP", "MEMBER"),
		RunE:    setDrained(e, true, "is out of service"),
	}
}

func newNSResume(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "resume GROUP MEMBER",
		Short:   "Put a drained member back into service",
		Example: "  pyro-cluster ns resume bank PYRO:bank@10.0.0.7:7000",
		Args:    env.Exactly("GROUP", "MEMBER"),
		RunE:    setDrained(e, false, "is no longer drained"),
	}
}

func setDrained(e *env.Env, drained bool, said string) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		group, member := args[0], args[1]
		hint := fmt.Sprintf(`see "pyro-cluster ns members %s"`, display.ShellWord(group))
		return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
			known, err := c.SetDrained(ctx, group, member, drained)
			switch {
			case errcode.Of(err) == errcode.ConditionFailed:
				return env.Fail(env.ExitRefused, err, hint)
			case err != nil:
				return err
			case !known:
				return env.Fail(env.ExitNotFound, fmt.Errorf("group %s has no member %s", group, member), hint)
			}
			value := map[string]any{"group": group, "member": member, "drained": drained}
			return e.Print(cmd.OutOrStdout(), value, func(w io.Writer) { escape.Fprintln(w, member, said) })
		})
	}
}
