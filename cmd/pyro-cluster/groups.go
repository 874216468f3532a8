package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// listRow is a row of "ns list".  For a group, it includes how many members are alive.
type listRow struct {
	nameRow
	Kind string `json:"kind"` // kindObject, kindGroup or kindReplicated
	*naming.GroupHealth
}

const (
	kindObject     = "object"
	kindGroup      = "group"
	kindReplicated = "replicated"
)

func listRowOf(e naming.Entry, groups map[string]naming.GroupHealth) listRow {
	r := listRow{nameRow: rowOf(e), Kind: kindObject}
	if health, ok := groups[e.Name]; ok {
		r.Kind, r.GroupHealth = kindGroup, &health
	} else if slices.Contains(e.Tags, naming.ReplicatedTag) {
		r.Kind = kindReplicated
	}
	return r
}

// cells returns the row's table cells.  For a group it shows how many members are alive, since the
// URI of an arbitrary member would mislead.
func (r listRow) cells() []any {
	uri := r.URI
	if r.GroupHealth != nil {
		uri = fmt.Sprintf("%d/%d alive", r.Alive, r.Members)
	}
	return []any{r.Name, r.Kind, uri, tagList(r.Tags)}
}

// memberRow is a member of a group as it is printed.
type memberRow struct {
	Member  string `json:"member"`
	URI     string `json:"uri"`
	Zone    string `json:"zone"`
	Weight  int    `json:"weight"`
	Alive   bool   `json:"alive"`
	Standby bool   `json:"standby"`
	Reason  string `json:"reason"` // why it is not alive

	Stats *naming.MemberStats `json:"stats,omitempty"`
}

// works returns the ACTIVE cell, which says whether the member gets calls.
func (r *memberRow) works() string {
	switch standing := builds.ParseStanding(r.Reason); {
	case standing.IsBlocked():
		return "blocked"
	case r.Standby, standing.IsStandby():
		return "standby"
	case !r.Alive && !strings.HasPrefix(r.Reason, fsm.UnreadyPrefix): // unready members get calls if none is ready
		return "no"
	}
	return "yes"
}

// reason returns the REASON cell.
func (r *memberRow) reason() string {
	switch standing := builds.ParseStanding(r.Reason); {
	case standing.IsBlocked():
		return fmt.Sprintf("build %s: %s", standing.Build, display.ErrorText(standing.Obstacle))
	case standing.IsStandby():
		return fmt.Sprintf("build %s waits to take over", standing.Build)
	}
	return display.ErrorText(r.Reason)
}

func newNSMembers(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "members GROUP",
		Short: "List the members of an object group",
		Long: `members lists the servers of an object group.  ACTIVE shows which members get calls: all live members, or just one in an active/standby group
(ns join --style primary).  REASON says why a member is considered dead.  A replica of a Go object is a standby while another build serves, and is
blocked if it cannot take over.
For servers that use pc.serve or naming.Serve, a second table shows the calls of the last 30 seconds.`,
		Example: "  pyro-cluster ns members jokegen",
		Args:    env.Exactly("GROUP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				members, err := c.Members(ctx, args[0])
				if err != nil {
					return err
				}
				if err := checkNodeMembers(ctx, c, members); err != nil {
					fmt.Fprintln(cmd.ErrOrStderr(), "Members that are nodes could not be checked:", env.OneLine(err.Error()))
				}
				stats := memberStats(ctx, c, args[0], cmd.ErrOrStderr())
				rows := make([]memberRow, len(members))
				for i, m := range members {
					rows[i] = memberRow{m.ID, m.URI, m.Zone, max(m.Weight, 1), m.Alive, m.Standby, m.Reason, nil}
					if j := slices.IndexFunc(stats, func(s naming.MemberStats) bool { return s.URI == m.URI }); j >= 0 {
						rows[i].Stats = &stats[j]
					}
				}
				return e.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
					env.Row(w, "MEMBER", "URI", "ZONE", "WEIGHT", "ALIVE", "ACTIVE", "REASON")
					for _, r := range rows {
						env.Row(w, r.Member, r.URI, r.Zone, r.Weight, r.Alive, r.works(), r.reason())
					}
					printMemberStats(w, stats)
				})
			})
		},
	}
}

func newNSLeave(e *env.Env) *cobra.Command {
	var dead bool
	cmd := &cobra.Command{
		Use:   "leave GROUP MEMBER | GROUP --dead",
		Short: "Remove a server, or all dead servers, from an object group",
		Long: `leave removes a server from an object group.  With --dead, it removes all members that fail their health checks.  A group that becomes empty is deleted.

A group is active/standby only while it has a member that joined with --style primary.  If the last such member were removed, all standbys would start
to get calls.  --dead therefore keeps that member even if it is dead, unless all members are dead.

Dead members that joined without an id are removed automatically after a while (server --remove-dead), except for the last member of a group.`,
		Example: "  pyro-cluster ns leave bank db1\n  pyro-cluster ns leave bank --dead",
		Args: func(cmd *cobra.Command, args []string) error {
			if dead {
				return env.Exactly("GROUP")(cmd, args)
			}
			return env.Exactly("GROUP", "MEMBER")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if dead {
				return leaveDead(e, cmd, args[0])
			}
			return leave(e, cmd, args[0], args[1])
		},
	}
	cmd.Flags().BoolVar(&dead, "dead", false, "remove all dead members")
	return cmd
}

func leave(e *env.Env, cmd *cobra.Command, group, member string) error {
	return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
		before := healthOf(ctx, c, group)
		left, err := c.Leave(ctx, group, member)
		if err != nil {
			return err
		}
		if !left {
			hint := fmt.Sprintf(`see "pyro-cluster ns members %s"`, display.ShellWord(group))
			return env.Fail(env.ExitNotFound, fmt.Errorf("group %s has no member %s", group, member), hint)
		}
		if after := healthOf(ctx, c, group); before.Primary && !after.Primary && after.Members > 0 {
			escape.Fprintf(cmd.ErrOrStderr(), "warning: no member of %s asks for active/standby any more, so all its members get calls\n", group)
		}
		value := map[string]string{"group": group, "member": member}
		return e.Print(cmd.OutOrStdout(), value, func(w io.Writer) { escape.Fprintf(w, "%s left %s\n", member, group) })
	})
}

func leaveDead(e *env.Env, cmd *cobra.Command, group string) error {
	return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
		n, err := c.LeaveDead(ctx, group)
		if err != nil {
			return err
		}
		if kept, ok := keptForStyle(ctx, c, group); ok {
			escape.Fprintf(cmd.ErrOrStderr(), "the dead member %s stays, because no other asks for active/standby\n", kept)
		}
		value := struct {
			Group string `json:"group"`
			Left  int    `json:"left"`
		}{group, n}
		return e.Print(cmd.OutOrStdout(), value, func(w io.Writer) { escape.Fprintf(w, "%s left %s\n", display.Count(n, "dead member"), group) })
	})
}

// healthOf returns the summary of a group.  It only serves notes, so it returns the zero value on errors.
func healthOf(ctx context.Context, c *naming.Client, group string) naming.GroupHealth {
	groups, _ := c.Groups(ctx, group)
	return groups[group]
}

// keptForStyle returns the one dead member that "leave --dead" has left in an active/standby group.
func keptForStyle(ctx context.Context, c *naming.Client, group string) (id string, ok bool) {
	if !healthOf(ctx, c, group).Primary {
		return "", false
	}
	members, _ := c.Members(ctx, group) // an error only costs the note
	dead := slices.DeleteFunc(members, func(m naming.MemberHealth) bool {
		return m.Alive || !fsm.Member{Health: fsm.Suspect, Reason: m.Reason}.IsDead()
	})
	if len(dead) != 1 {
		return "", false
	}
	return dead[0].ID, true
}
