package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/exports"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func newNS(e *env.Env) *cobra.Command {
	cmd := env.NewGroup("ns", "Manage names and object groups",
		"ns reads and changes the name server's entries: object names and object groups.  An object group is several servers behind one name.",
		newNSList(e), newNSLookup(e), newNSRegister(e), newNSRemove(e), newNSSetMetadata(e), newNSYPLookup(e), newNSPing(e),
		newNSMembers(e), newNSJoin(e), newNSLeave(e), newNSDrain(e), newNSResume(e), exports.ExportCommand(e), exports.ImportCommand(e), newNSWatch(e), newNSHistory(e), newNSDiff(e), newNSLocks(e), newNSHolder(e), newNSLease(e))
	reason := cmd.PersistentFlags().String("reason", "", "`text` to record in the history as the reason for this command's changes")
	for _, sub := range cmd.Commands() {
		applyReason(sub, reason)
	}
	return cmd
}

// applyReason makes a command run with --reason in its context, so that all its writes have it.
func applyReason(cmd *cobra.Command, reason *string) {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *reason != "" {
			cmd.SetContext(naming.WithReason(cmd.Context(), *reason))
		}
		return run(cmd, args)
	}
}

// nameRow is a name as it is printed.
type nameRow struct {
	Name string   `json:"name"`
	URI  string   `json:"uri"`
	Tags []string `json:"tags"`
}

func rowOf(e naming.Entry) nameRow {
	return nameRow{e.Name, e.URI.String(), append([]string{}, e.Tags...)} // never null in JSON
}

func (r nameRow) cells() []any { return []any{r.Name, r.URI, tagList(r.Tags)} }

func newNSList(e *env.Env) *cobra.Command {
	var q naming.Query
	var revision uint64
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List names",
		Long: `list prints a consistent snapshot of the names, in sorted order.  A long list is fetched and printed in pages, and --timeout applies to each page.  If the
list is cut short, the exit code is not 0.`,
		Example: `  pyro-cluster ns list
  pyro-cluster ns list --prefix shop.
  pyro-cluster ns list --revision 1042
  pyro-cluster ns list --regex '.*\.stock$' -o json`,
		Args: cobra.MatchAll(env.Exactly(), env.Exclusive("prefix", "regex", "all", "any"), env.Exclusive("revision", "regex"), env.Exclusive("revision", "all", "any")),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("revision") {
				return listAt(e, cmd, revision, q.Prefix)
			}
			return list(e, cmd, q)
		},
	}
	cmd.Flags().Uint64Var(&revision, "revision", 0, "list the names as they were at this revision `number` (see \"ns history\")")
	addPatternFlags(cmd, &q)
	addTagFlags(cmd, &q)
	return cmd
}

func newNSYPLookup(e *env.Env) *cobra.Command {
	var q naming.Query
	cmd := &cobra.Command{
		Use:   "yplookup --all|--any TAG,...",
		Short: "List names by their tags (yellow pages)",
		Example: `  pyro-cluster ns yplookup --all printer,floor:3
  pyro-cluster ns yplookup --any printer,plotter`,
		Args: cobra.MatchAll(env.Exactly(), env.OneOf("all", "any")),
		RunE: func(cmd *cobra.Command, _ []string) error { return list(e, cmd, q) },
	}
	addTagFlags(cmd, &q)
	return cmd
}

func addPatternFlags(cmd *cobra.Command, q *naming.Query) {
	cmd.Flags().StringVar(&q.Prefix, "prefix", "", "only names that begin with this `text`")
	cmd.Flags().StringVar(&q.Regex, "regex", "", "only names that match this regular `expression`, which is anchored at the start of the name")
}

func addTagFlags(cmd *cobra.Command, q *naming.Query) {
	cmd.Flags().StringSliceVar(&q.All, "all", nil, "only names that have all of these `tags`")
	cmd.Flags().StringSliceVar(&q.Any, "any", nil, "only names that have any of these `tags`")
}

// list prints the names that q selects, sorted.
func list(e *env.Env, cmd *cobra.Command, q naming.Query) error {
	return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
		groups, err := c.Groups(ctx, q.Prefix)
		if err != nil {
			return err
		}
		entries := c.Entries(cmd.Context(), q) // each page has a --timeout of its own
		rowOf := func(entry naming.Entry) listRow { return listRowOf(entry, groups) }
		return printEntries(e, cmd.OutOrStdout(), entries, rowOf, "NAME", "KIND", "URI", "TAGS")
	})
}

func newNSLookup(e *env.Env) *cobra.Command {
	consistency := "linearizable"
	cmd := &cobra.Command{
		Use:   "lookup NAME",
		Short: "Print the URI of a name, or of one live member if the name is a group",
		Example: `  pyro-cluster ns lookup bank
  pyro-cluster ns lookup bank -o json`,
		Args: env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			kind, err := parseConsistency(consistency)
			if err != nil {
				return err
			}
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				if cmd.Flags().Changed("consistency") { // else the node decides
					ctx = naming.WithConsistency(ctx, kind)
				}
				entry, err := c.Lookup(ctx, args[0])
				if err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), rowOf(entry), func(w io.Writer) { escape.Fprintln(w, entry.URI) })
			})
		},
	}
	cmd.Flags().StringVar(&consistency, "consistency", consistency, consistencyUsage)
	return cmd
}

const consistencyUsage = "read consistency `level`, which sets how fresh the answer must be: linearizable, lease (as fresh and cheaper, but relies on the nodes' clocks), age=500ms or revision=NUMBER"

func parseConsistency(s string) (naming.Consistency, error) {
	c, err := naming.ParseConsistency(s)
	if err != nil {
		return c, env.UsageError(fmt.Errorf("consistency %q", s), "give linearizable, lease, age=500ms or revision=42")
	}
	return c, nil
}

func newNSRegister(e *env.Env) *cobra.Command {
	var tags []string
	var force bool
	var from string
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "register NAME URI | --from FILE",
		Short: "Register one or more names",
		Long: `register gives an object a name.  Like pyro5-nsc, it does not replace an existing name, unless you pass --force.

With --from, it reads the names from a file or from standard input (-), one NAME URI [TAG...] per line.  It reports each name as soon as the name is registered, so
another program can feed it through a pipe.  --timeout applies to each name.  The command continues after a rejected line, but stops if the name server does not answer.

With --lease, the command runs until you stop it, and then removes the name.  If the command is killed, the name is removed when the lease expires.`,
		Example: `  pyro-cluster ns register bank PYRO:bank@db1.example.org:7000
  pyro-cluster ns register bank PYRO:bank@db2.example.org:7000 --force --tag branch:1
  pyro-cluster ns register bank PYRO:bank@db1.example.org:7000 --lease 10s &
  pyro-cluster ns register --from names.txt`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := env.Exclusive("lease", "from")(cmd, args); err != nil {
				return err
			}
			if cmd.Flags().Changed("from") {
				return env.Exactly()(cmd, args)
			}
			return env.Exactly("NAME", "URI")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			opts := naming.RegisterOptions{Safe: !force, Tags: tags}
			if cmd.Flags().Changed("from") {
				return importer{e, opts}.registerFrom(cmd, from)
			}
			return register(e, cmd, args[0], args[1], ttl, opts)
		},
	}
	addLeaseFlag(cmd, &ttl)
	cmd.Flags().StringSliceVar(&tags, "tag", nil, "`tags` to attach to the name")
	cmd.Flags().BoolVar(&force, "force", false, "replace the name if it exists")
	cmd.Flags().StringVar(&from, "from", "", "register the names listed in this `file`, one per line; - means standard input")
	return cmd
}

func register(e *env.Env, cmd *cobra.Command, name, address string, ttl time.Duration, opts naming.RegisterOptions) error {
	uri, err := env.ParseURI(address)
	if err != nil {
		return err
	}
	return withLease(e, cmd, ttl, func(ctx context.Context, c *naming.Client, l *naming.Lease) error {
		opts.Lease = l
		return c.Register(ctx, name, uri, opts)
	}, func() error {
		row := nameRow{name, uri.String(), append([]string{}, opts.Tags...)}
		return e.Print(cmd.OutOrStdout(), row, func(w io.Writer) { escape.Fprintf(w, "registered %s\n", name) })
	})
}

func newNSRemove(e *env.Env) *cobra.Command {
	var q naming.Query
	var yes bool
	cmd := &cobra.Command{
		Use:   "remove NAME | --prefix TEXT | --regex EXPRESSION",
		Short: "Remove names",
		Example: `  pyro-cluster ns remove bank
  pyro-cluster ns remove --prefix test. --yes`,
		Args: env.Exclusive("prefix", "regex"), // how many arguments depends on the flags
		RunE: func(cmd *cobra.Command, args []string) error {
			if q.Prefix == "" && q.Regex == "" {
				if err := env.Exactly("NAME")(cmd, args); err != nil {
					return err
				}
				return remover{e, cmd}.removeName(args[0])
			}
			if err := env.Exactly()(cmd, args); err != nil {
				return err
			}
			return remover{e, cmd}.removeMatching(q, yes)
		},
	}
	addPatternFlags(cmd, &q)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation before removing several names")
	return cmd
}

// remover is one run of "ns remove".
type remover struct {
	env *env.Env
	cmd *cobra.Command
}

func (rm remover) removeName(name string) error {
	return rm.env.WithClient(rm.cmd, func(ctx context.Context, c *naming.Client) error {
		removed, err := c.Remove(ctx, name)
		if err != nil {
			return err
		}
		if !removed {
			if isReplicated(ctx, c, name) {
				return env.Fail(env.ExitNotFound, fmt.Errorf("%s is a replicated object, and no registered name", name),
					fmt.Sprintf(`"pyro-cluster replicate end %s" ends it, and deletes its saved state`, display.ShellWord(name)))
			}
			return env.Fail(env.ExitNotFound, fmt.Errorf("unknown name: %s", name), `see "pyro-cluster ns list"`)
		}
		return rm.printRemoved(1)
	})
}

// isReplicated reports whether name is a replicated object.  It only serves a hint, so it returns
// false on errors.
func isReplicated(ctx context.Context, c *naming.Client, name string) bool {
	for e, err := range c.Entries(ctx, naming.Query{Prefix: name}) {
		// The entries are sorted, so an exact match comes first.
		return err == nil && e.Name == name && slices.Contains(e.Tags, naming.ReplicatedTag)
	}
	return false
}

func (rm remover) printRemoved(n int) error {
	value := struct {
		Removed int `json:"removed"`
	}{n}
	return rm.env.Print(rm.cmd.OutOrStdout(), value, func(w io.Writer) { fmt.Fprintf(w, "removed %s\n", display.Count(n, "name")) })
}

func (rm remover) removeMatching(q naming.Query, yes bool) error {
	if !yes {
		if err := rm.confirmRemoval(q); err != nil {
			return err
		}
	}
	return rm.env.WithClient(rm.cmd, func(ctx context.Context, c *naming.Client) error {
		n, err := c.RemoveAll(ctx, q)
		if err != nil {
			return err
		}
		return rm.printRemoved(n)
	})
}

// confirmRemoval shows how many names would go and asks.  The time for the answer does not count
// against --timeout.
func (rm remover) confirmRemoval(q naming.Query) error {
	found, hidden := 0, false
	err := rm.env.WithClient(rm.cmd, func(ctx context.Context, c *naming.Client) error {
		for e, err := range c.Entries(ctx, q) {
			if err != nil {
				return err
			}
			if !slices.Contains(e.Tags, naming.ReplicatedTag) { // replicated objects are not removed
				found++
			}
		}
		var err error
		hidden, err = mayRemoveUnseen(ctx, c, q)
		return err
	})
	if err != nil {
		return err
	}
	what := display.Count(found, "name")
	if hidden {
		what += ", and all matching names that you may not look up"
	} else if found == 0 {
		return nil
	}
	escape.Fprintf(rm.cmd.ErrOrStderr(), "remove %s? [y/N] ", what)
	answer, err := bufio.NewReader(rm.cmd.InOrStdin()).ReadString('\n')
	if err != nil {
		fmt.Fprintln(rm.cmd.ErrOrStderr()) // the input ended without a newline, so finish the prompt's line
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return env.Fail(env.ExitFailed, errors.New("nothing removed"), "answer y, or give --yes")
}

// mayRemoveUnseen reports whether the ACL lets this client remove all that q selects, but not list it.
func mayRemoveUnseen(ctx context.Context, c *naming.Client, q naming.Query) (bool, error) {
	pattern := q.Prefix + "*" // the nodes check a regular expression as "*"
	seesAll, _, err := c.Explain(ctx, "lookup", pattern)
	if hasNoACL := errors.Is(err, python.AttributeError); hasNoACL { // a stock name server
		return false, nil
	}
	if err != nil || seesAll {
		return false, err
	}
	mayRemove, _, err := c.Explain(ctx, "remove", pattern)
	return mayRemove, err
}

func newNSSetMetadata(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "set-metadata NAME [TAG...]",
		Short: "Replace the tags of a name, or clear them if none are given",
		Example: `  pyro-cluster ns set-metadata bank branch:1 open
  pyro-cluster ns set-metadata bank`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return env.UsageError(errors.New("got 0 arguments, want NAME [TAG...]"), env.SeeHelp(cmd))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				name, tags := args[0], slices.Compact(slices.Sorted(slices.Values(args[1:])))
				if err := c.SetTags(ctx, name, tags); err != nil {
					return err
				}
				value := struct {
					Name string   `json:"name"`
					Tags []string `json:"tags"`
				}{name, append([]string{}, tags...)}
				return e.Print(cmd.OutOrStdout(), value, func(w io.Writer) { escape.Fprintf(w, "%s has %s\n", name, display.Count(len(tags), "tag")) })
			})
		},
	}
}

func newNSPing(e *env.Env) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "ping",
		Short: "Exit with 0 if the name server works",
		Long:  "ping does a linearizable read, which needs a leader and a quorum.  With --wait, it retries until the read succeeds.",
		Example: `  pyro-cluster ns ping
  pyro-cluster ns ping --wait 30s --ns n1:9090,n2:9090,n3:9090`,
		Args: env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := ping(e, cmd, wait); err != nil {
				return err
			}
			return e.Print(cmd.OutOrStdout(), map[string]bool{"ok": true}, func(w io.Writer) { fmt.Fprintln(w, "ok") })
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to keep trying; 0 means a single attempt, limited by --timeout")
	return cmd
}

// ping asks until there is an answer or wait is over.
func ping(e *env.Env, cmd *cobra.Command, wait time.Duration) error {
	deadline := time.Now().Add(wait)
	for {
		err := e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
			if wait > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithDeadline(ctx, deadline)
				defer cancel()
			}
			return c.Ping(ctx)
		})
		if code, _ := env.Classify(err); err == nil || code != env.ExitUnreachable || !time.Now().Before(deadline) {
			return err
		}
		select {
		case <-cmd.Context().Done():
			return context.Cause(cmd.Context())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func newNSJoin(e *env.Env) *cobra.Command {
	var opts naming.JoinOptions
	var ttl time.Duration
	style := "all"
	cmd := &cobra.Command{
		Use:   "join GROUP URI",
		Short: "Add a server to an object group, creating the group if necessary",
		Long: `join adds a server to an object group.

With --lease, the command runs until you stop it, and then removes the member.  If the command is killed or its machine dies, the member is removed when the
lease expires.  Use this next to a server that cannot renew a lease itself.

A server is refused if its contracts differ from the group's (docs/guide/failures.md).  This is checked only if the server is
already running and declares contracts for its methods.`,
		Example: `  pyro-cluster ns join bank PYRO:bank@db1.example.org:7000 --member db1
  pyro-cluster ns join bank PYRO:bank@db2.example.org:7000 --member db2 --zone east
  pyro-cluster ns join bank PYRO:bank@db3.example.org:7000 --lease 10s &`,
		Args: env.Exactly("GROUP", "URI"),
		RunE: func(cmd *cobra.Command, args []string) error {
			uri, err := env.ParseURI(args[1])
			if err != nil {
				return err
			}
			opts.Primary = style == "primary"
			opts.Contract = promises(cmd.Context(), e, uri, warnings(cmd))
			var member string
			return withLease(e, cmd, ttl, func(ctx context.Context, c *naming.Client, l *naming.Lease) error {
				opts.Lease = l
				member, err = c.Join(ctx, args[0], uri, opts)
				return err
			}, func() error {
				value := map[string]string{"group": args[0], "member": member}
				return e.Print(cmd.OutOrStdout(), value, func(w io.Writer) { escape.Fprintln(w, member) })
			})
		},
	}
	addLeaseFlag(cmd, &ttl)
	cmd.Flags().StringVar(&opts.Member, "member", "", "`id` of the member; joining again with the same id replaces the member (default: the URI)")
	cmd.Flags().StringVar(&opts.Zone, "zone", "", "`zone` in which the server runs")
	cmd.Flags().IntVar(&opts.Weight, "weight", 1, "the member's share of the calls, relative to the other members")
	cmd.Flags().BoolVar(&opts.NewContract, "new-contract", false, "replace the group's contracts with this server's contracts")
	cmd.Flags().Var(env.Choice(&style, "all", "primary"), "style", "which members get calls: all of them, or only the primary (active/standby); see docs/pyro/services.md#run-activestandby")
	return cmd
}

// promises returns the contracts of a server's methods, or nil if it is unreachable or declares none.
// It warns if the server runs, but does not admit this command.
func promises(ctx context.Context, e *env.Env, uri python.URI, log *slog.Logger) map[string]expose.Contract {
	opts, err := e.ObjectProxy()
	if err != nil || uri.Protocol != python.ProtocolObject {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	p := core.NewProxy(uri, opts)
	defer p.Close()
	meta, err := p.Metadata(ctx)
	_, isRefused := errcode.OfRefusal(err)
	if isRefused || errors.Is(err, core.ErrNotAdmitted) {
		log.Warn("cannot read the server's contracts, so it joins without a check of them", slog.Any("error", err))
	}
	if err != nil {
		return nil // the server may start serving only after it has joined
	}
	return naming.ContractOf(meta)
}
