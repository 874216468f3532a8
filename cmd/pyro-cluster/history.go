package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// changeRow is a change as it is printed.
type changeRow struct {
	Revision uint64    `json:"revision"`
	Time     time.Time `json:"time"`
	Action   string    `json:"action"`
	Name     string    `json:"name"`
	URI      string    `json:"uri,omitempty"`
	Tags     []string  `json:"tags,omitempty"`
	Member   string    `json:"member,omitempty"`
	Reason   string    `json:"reason,omitempty"`
	Actor    string    `json:"actor,omitempty"`
}

func (c *changeRow) print(w io.Writer) {
	subject := c.URI
	if c.Member != "" && c.Member != c.URI {
		subject = c.Member + " " + c.URI
	}
	env.Row(w, c.Revision, c.Time.Local().Format("2006-01-02 15:04:05.000"), c.Action, c.Name, subject, c.Actor, c.Reason)
}

func newNSWatch(e *env.Env) *cobra.Command {
	var opts naming.WatchOptions
	var count int
	cmd := &cobra.Command{
		Use:   "watch [NAME]",
		Short: "Print changes to names and groups as they happen",
		Long: `watch prints each change to a name or group until it is interrupted.  Each line shows the revision, the time, what happened, the name, the address, who made the change
and why.  With -o json, each line is a JSON object.  If its node fails, watch continues on another node.  It never skips changes: if any are missing, it exits with an error.

watch does not show locks and elections: see "pyro-cluster ns locks" and "pyro-cluster ns holder".`,
		Example: `  pyro-cluster ns watch
  pyro-cluster ns watch bank
  pyro-cluster ns watch --prefix shop. -o json
  pyro-cluster ns watch --after 1042 --count 1`,
		Args: func(_ *cobra.Command, args []string) error { return atMostOneName(args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				opts.Name = args[0]
			}
			return watch(e, cmd, opts, count)
		},
	}
	cmd.Flags().StringVar(&opts.Prefix, "prefix", "", "only names that begin with this `text`")
	cmd.Flags().StringVar(&opts.Tag, "tag", "", "only names with this `tag`, and members of groups with this tag")
	cmd.Flags().Uint64Var(&opts.After, "after", 0, "start after this revision `number`; 0 means start now")
	cmd.Flags().IntVar(&count, "count", 0, "exit after this `number` of changes; 0 means never")
	return cmd
}

func atMostOneName(args []string) error {
	if len(args) > 1 {
		return env.UsageError(fmt.Errorf("got %d arguments, want at most one NAME", len(args)), "use --prefix for several names")
	}
	return nil
}

// watch prints changes until the command is interrupted or count is reached.  It has no timeout.
func watch(e *env.Env, cmd *cobra.Command, opts naming.WatchOptions, count int) error {
	c, err := e.Client()
	if err != nil {
		return err
	}
	defer c.Close()
	w := cmd.OutOrStdout()
	for change, err := range c.Watch(cmd.Context(), opts) {
		if err != nil {
			return historyError(err, e.Nodes)
		}
		r := changeRow(change)
		if e.IsJSON() {
			line, err := json.Marshal(r)
			if err != nil {
				return err
			}
			if _, err := fmt.Fprintf(w, "%s\n", line); err != nil {
				return err
			}
		} else {
			r.print(w)
		}
		count--
		if count == 0 {
			return nil
		}
	}
	return nil
}

// historyError adds a hint when the history no longer reaches back far enough.
func historyError(err error, nodes []string) error {
	if errors.Is(err, naming.ErrForgotten) {
		return env.Fail(env.ExitNotFound, err, "the name server remembers the latest 50,000 changes, for 30 days at most")
	}
	return env.NamingError(err, nodes)
}

func newNSHistory(e *env.Env) *cobra.Command {
	var opts naming.WatchOptions
	cmd := &cobra.Command{
		Use:   "history [NAME]",
		Short: "Print what changed, when, by whom and why",
		Long: `history prints past changes.  The name server keeps the latest 50,000 changes, for up to 30 days.  A change has a reason if it was made with --reason
or by the cluster itself.`,
		Example: `  pyro-cluster ns history bank
  pyro-cluster ns history --prefix shop. -o json
  pyro-cluster ns remove bank --reason 'moved to the new data centre'`,
		Args: func(_ *cobra.Command, args []string) error { return atMostOneName(args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				opts.Name = args[0]
			}
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				changes, err := c.History(ctx, opts)
				if err != nil {
					return historyError(err, e.Nodes)
				}
				rows := make([]changeRow, len(changes))
				for i := range changes {
					rows[i] = changeRow(changes[i])
				}
				return e.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
					env.Row(w, "REVISION", "TIME", "ACTION", "NAME", "ADDRESS", "BY", "REASON")
					for i := range rows {
						rows[i].print(w)
					}
				})
			})
		},
	}
	cmd.Flags().StringVar(&opts.Prefix, "prefix", "", "only names that begin with this `text`")
	cmd.Flags().StringVar(&opts.Tag, "tag", "", "only names with this `tag`, and members of groups with this tag")
	cmd.Flags().Uint64Var(&opts.After, "after", 0, "only changes after this revision `number`")
	return cmd
}

// listAt prints the names of an earlier revision.
func listAt(e *env.Env, cmd *cobra.Command, revision uint64, prefix string) error {
	return e.WithClient(cmd, func(_ context.Context, c *naming.Client) error {
		entries := c.EntriesAt(cmd.Context(), revision, prefix) // each page has a --timeout of its own
		return historyError(printEntries(e, cmd.OutOrStdout(), entries, rowOf, "NAME", "URI", "TAGS"), e.Nodes)
	})
}

// difference is a name that is not the same at two revisions.
type difference struct {
	Name string   `json:"name"`
	Old  *nameRow `json:"old"` // null if there was none
	New  *nameRow `json:"new"`
}

func newNSDiff(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "diff REVISION [REVISION]",
		Short: "Print how names differ between two revisions",
		Long: `diff prints the names that differ between two revisions.  Lines with - show a name at the first revision, and lines with + show it at the second.
The second revision defaults to the current one.`,
		Example: `  pyro-cluster ns diff 1042
  pyro-cluster ns diff 1042 1100 -o json`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) > 2 {
				return env.UsageError(fmt.Errorf("got %d arguments, want one or two REVISIONs", len(args)), `"pyro-cluster ns history" lists them`)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			revisions := make([]uint64, len(args))
			for i, arg := range args {
				var err error
				if revisions[i], err = strconv.ParseUint(arg, 10, 64); err != nil {
					return env.UsageError(fmt.Errorf("revision %q is no number", arg), `"pyro-cluster ns history" lists them`)
				}
			}
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error { return diff(ctx, e, cmd, c, revisions) })
		},
	}
}

func diff(ctx context.Context, e *env.Env, cmd *cobra.Command, c *naming.Client, revisions []uint64) error {
	if len(revisions) == 1 {
		now, err := c.Revision(ctx)
		if err != nil {
			return err
		}
		revisions = append(revisions, now)
	}
	var names [2]map[string]naming.Entry
	for i, revision := range revisions {
		list, err := c.ListAt(ctx, revision, "")
		if err != nil {
			return historyError(err, e.Nodes)
		}
		names[i] = maps.Collect(list)
	}
	changed, err := changedNames(ctx, c, slices.Min(revisions), slices.Max(revisions))
	if err != nil {
		return historyError(err, e.Nodes)
	}
	// Each list shows a random member of a group, so two URIs may differ although the group is the same.
	differences := slices.DeleteFunc(compare(names[0], names[1]), func(d difference) bool {
		return d.Old != nil && d.New != nil && !changed[d.Name]
	})
	return e.Print(cmd.OutOrStdout(), differences, func(w io.Writer) {
		for _, d := range differences {
			for _, side := range []struct {
				sign string
				row  *nameRow
			}{{"-", d.Old}, {"+", d.New}} {
				if side.row != nil {
					env.Row(w, side.sign, d.Name, side.row.URI, tagList(side.row.Tags))
				}
			}
		}
	})
}

// changedNames returns the names that have a change after one revision, and up to another.
func changedNames(ctx context.Context, c *naming.Client, after, until uint64) (map[string]bool, error) {
	changes, err := c.History(ctx, naming.WatchOptions{After: after})
	changed := map[string]bool{}
	for _, change := range changes {
		if change.Revision <= until {
			changed[change.Name] = true
		}
	}
	return changed, err
}

// compare returns the names that differ, sorted.
func compare(old, now map[string]naming.Entry) []difference {
	differences := []difference{}
	all := maps.Clone(old)
	maps.Copy(all, now)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		d := difference{Name: name}
		before, was := old[name]
		after, is := now[name]
		if was && is && before.URI == after.URI && slices.Equal(before.Tags, after.Tags) {
			continue
		}
		if was {
			d.Old = new(rowOf(before))
		}
		if is {
			d.New = new(rowOf(after))
		}
		differences = append(differences, d)
	}
	return differences
}
