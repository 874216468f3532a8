// Package replicate has the command "replicate", which turns several Pyro servers into one replicated
// object.
package replicate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
)

// errUnknownObject means that no replicated object has the name.
var errUnknownObject = errors.New("is no replicated object")

func unknownObject(name any) error {
	return env.Fail(env.ExitNotFound, fmt.Errorf("%s %w", name, errUnknownObject), `see "pyro-cluster replicate list"`)
}

// Command returns the command "replicate".
func Command(e *env.Env) *cobra.Command {
	var state []string
	var d conductor.Definition
	cmd := &cobra.Command{
		Use:   "replicate NAME [URI...]",
		Short: "Manage replicated objects, or combine stock Pyro5 servers into one",
		Long: `replicate inspects, exports and removes replicated objects, whether they are served by pc.serve or by stock Pyro5 servers.  See
docs/operate/maintenance.md#replicated-objects.  list and status also show replicated Go objects, with their builds.

With a NAME, replicate combines several servers of the same class into one object, which clients call as PYRONAME:NAME.  The object is
available as long as one member is alive, and a member that comes back gets the latest state.  The servers and the clients are ordinary Pyro5
programs.  The class needs two methods, which you name in --state: one returns the state as plain data, and the other sets it.  See
docs/pyro/services.md.

A new object is in primary mode: one member runs each call, and the nodes commit the resulting state.  With --mode active, every member runs
every call, so the class must be deterministic: it must not use the clock, random numbers or files.

If the nodes do not run on Linux, set PYRO_SOCK_NODELAY=true for the servers. Otherwise each batch of calls waits for a delayed TCP ACK.

The members of a new object must all have the same state, unless --from names the member whose state to use.  The command returns when the
members are in sync.  To change the members later, run replicate again with the same NAME.  To change the mode, run it again with --mode.`,
		Example: `  pyro-cluster replicate bank --state get_state,set_state PYRO:bank@h1:7000 PYRO:bank@h2:7000 PYRO:bank@h3:7000
  pyro-cluster replicate bank --state get_state,set_state --group banks
  pyro-cluster replicate bank --mode active
  pyro-cluster replicate status bank
  pyro-cluster replicate end bank`,
		Args: func(cmd *cobra.Command, args []string) error {
			const help = `see "pyro-cluster replicate --help"`
			switch {
			case cmd.Flags().Changed("mode") && d.Mode != conductor.ModePrimary && d.Mode != conductor.ModeActive:
				return env.UsageError(fmt.Errorf("--mode is %q", d.Mode), "choose primary or active")
			case len(args) == 1 && d.Mode != "" && len(state)+len(d.Read) == 0 && d.Group+d.From == "": // a switch of modes
			case len(args) == 0 || (len(args) == 1 && d.Group == ""):
				return env.UsageError(errors.New("want a NAME, and the URI of each member or --group"), help)
			case d.Group != "" && len(args) > 1:
				return env.UsageError(errors.New("--group takes the place of URIs"), help)
			case len(state) != 2:
				return env.UsageError(fmt.Errorf("--state is %q", strings.Join(state, ",")), "name the method that returns the state and the one that sets it: --state get_state,set_state")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := refuseGoObject(e, cmd, args[0]); err != nil {
				return err
			}
			d.Members, d.CompareGroup = args[1:], d.Group != ""
			if len(state) == 2 {
				d.Get, d.Set = state[0], state[1]
			}
			if d.Mode == "" {
				var err error
				if d.Mode, err = defaultMode(e, cmd, args[0]); err != nil {
					return err
				}
			}
			definition, err := json.Marshal(d)
			if err != nil {
				return err
			}
			return printStatus(e, cmd, "define", args[0], string(definition))
		},
	}
	cmd.Flags().StringSliceVar(&state, "state", nil, "`GET,SET`: the method that returns the state, and the method that sets it")
	cmd.Flags().StringSliceVar(&d.Read, "read", nil, "read-only `methods`, which run on only one member")
	cmd.Flags().StringVar((*string)(&d.Mode), "mode", "", "replication `mode`: primary or active (default: primary for a new object, otherwise the current mode)")
	cmd.Flags().StringVar(&d.Group, "group", "", "object `group` whose servers are the members")
	cmd.Flags().StringVar(&d.From, "from", "", "`URI` of the member whose state a new object starts with")
	cmd.AddCommand(&cobra.Command{
		Use:     "status NAME",
		Short:   "Show the status of a replicated object and its members",
		Example: "  pyro-cluster replicate status bank",
		Args:    env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return orGoStatus(e, cmd, printStatus(e, cmd, "status", args[0]))
		},
	}, &cobra.Command{
		Use:     "list",
		Short:   "List the replicated objects",
		Example: "  pyro-cluster replicate list",
		Args:    env.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return printList(e, cmd) },
	}, newEnd(e), newState(e), newLoad(e), newSave(e), newSkip(e), newRewrite(e), newResume(e))
	return cmd
}

// printList prints the names of all replicated objects.  The text has a summary of each Go object.
func printList(e *env.Env, cmd *cobra.Command) error {
	var names []string
	if err := call(e, cmd, "list", &names); err != nil {
		return err
	}
	objects, err := goObjects(e, cmd, "")
	if err != nil {
		return err
	}
	summaries := map[string]string{}
	for _, o := range objects {
		names = append(names, o.Object)
		summaries[o.Object] = summarize(&o)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return e.Print(cmd.OutOrStdout(), names, func(w io.Writer) {
		for _, name := range names {
			if summary, isGo := summaries[name]; isGo {
				env.Row(w, name, summary)
			} else {
				escape.Fprintln(w, name)
			}
		}
	})
}

// defaultMode returns primary mode for a new object, and for an existing one the empty mode, which keeps
// its own.  The nodes cannot choose: to them, an empty mode in a new or stored definition is active mode.
func defaultMode(e *env.Env, cmd *cobra.Command, name string) (conductor.Mode, error) {
	switch err := call(e, cmd, "status", nil, name); {
	case errors.Is(err, errUnknownObject):
		return conductor.ModePrimary, nil
	case errors.Is(err, python.PermissionError):
		return "", env.Fail(env.ExitRefused, err, "name the mode with --mode, or get the permission, which is needed to see whether the object is new")
	default:
		return "", err
	}
}

// contracts mark the methods that may be retried at another node.  These are all except skip and the
// methods that load a state.
var contracts = map[string]expose.Contract{
	"define": expose.Idempotent, "status": expose.ReadOnly, "list": expose.ReadOnly, "end": expose.Idempotent,
	"suspend": expose.Idempotent, "resume": expose.Idempotent, "state": expose.Idempotent, "save": expose.Idempotent, "leave": expose.Idempotent,
	"read_part": expose.ReadOnly, "rewrite": expose.Idempotent, "go_objects": expose.ReadOnly,
}

// call calls a method of any node.
func call(e *env.Env, cmd *cobra.Command, method string, out any, args ...any) error {
	err := e.WithNodeProxy(cmd, func(ctx context.Context, proxy core.ProxyOptions) error {
		return callNodes(ctx, e.Nodes, proxy, method, out, args...)
	})
	if errors.Is(err, errUnknownObject) {
		return cmp.Or(refuseGoObject(e, cmd, fmt.Sprint(args[0])), err)
	}
	return err
}

func callNodes(ctx context.Context, nodes []string, proxy core.ProxyOptions, method string, out any, args ...any) error {
	return callService(ctx, conductor.ObjectID, nodes, proxy, method, out, args...)
}

// callService calls a method of the object with that id, at any of the nodes.
func callService(ctx context.Context, id string, nodes []string, proxy core.ProxyOptions, method string, out any, args ...any) error {
	uris := make([]python.URI, len(nodes))
	for i, node := range nodes {
		uri, err := python.ParseURI("PYRONAME:" + id + "@" + node) // the form with a default port
		if err != nil {
			return env.UsageError(fmt.Errorf("node %q: %w", node, err), "name the nodes as host:port,host:port")
		}
		uri.Protocol = python.ProtocolObject
		uris[i] = uri
	}
	options := failover.Options{Contracts: contracts, CallTimeout: -1, NoHedging: true, Proxy: proxy}
	if method != "status" && method != "list" && method != "go_objects" { // the other methods wait for members
		options.AttemptTimeout = conductor.BeginTimeout + time.Second
		if end, ok := ctx.Deadline(); ok {
			options.AttemptTimeout = time.Until(end)
		}
	}
	replicator := failover.New(id, failover.Static(uris...), options)
	defer replicator.Close()
	err := replicator.Call(ctx, method, out, args...)
	if errors.Is(err, python.NamingError) {
		return unknownObject(args[0])
	}
	return err
}

// isOnlyLoading reports whether no member is in sync yet, but at least one is loading the state.
func isOnlyLoading(members []conductor.MemberStatus) bool {
	serves := slices.ContainsFunc(members, func(m conductor.MemberStatus) bool { return m.InStep })
	return !serves && slices.ContainsFunc(members, func(m conductor.MemberStatus) bool { return m.Loading })
}

// printStatus calls a method that returns the status of an object, and prints that.
func printStatus(e *env.Env, cmd *cobra.Command, method string, args ...any) error {
	var text string
	if err := call(e, cmd, method, &text, args...); err != nil {
		return err
	}
	var s conductor.Status
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return fmt.Errorf("status: %w", err)
	}
	return e.Print(cmd.OutOrStdout(), s, func(w io.Writer) {
		fmt.Fprint(w, "MEMBER\tSTATE\tSINCE\tLAG\tERROR\n")
		for _, m := range s.Members {
			state := "out of sync"
			if m.InStep {
				state = "in sync"
			} else if m.Loading {
				state = "out of sync, loading"
			}
			if m.Primary {
				state += ", primary"
			}
			escape.Fprintf(w, "%s\t%s\t%s\t%d\t%s\n", m.URI, state, m.Since.Format(time.RFC3339), m.Behind, display.ErrorText(m.Trouble))
		}
		if primary, isHung := s.HungPrimary(); isHung {
			escape.Fprintf(w, "the primary %s seems hung: restart it if it is frozen.  If a call keeps it busy, \"pyro-cluster replicate skip %s\" drops that call\n", primary.URI, display.ShellWord(s.Object))
		} else if b := s.Blocked; b != nil {
			escape.Fprintf(w, "a call of %s has blocked the object since %s: \"pyro-cluster replicate skip %s\" drops it\n", b.Method, b.Since.Format(time.RFC3339), display.ShellWord(s.Object))
		}
		if waiting := s.Waiting; waiting != nil {
			escape.Fprintf(w, "committed events wait (%d), because %s.  %s\n", waiting.Count, waiting.Reason, waiting.Remedy)
		}
		for _, note := range s.Notes {
			escape.Fprintln(w, "note:", note)
		}
		for _, note := range []struct {
			say  bool
			text string
		}{
			{!s.StalledSince.IsZero(), "no call has been answered since " + s.StalledSince.Format(time.RFC3339)},
			{s.Group != "", "the members are those of the group " + s.Group},
			{s.MaxTableBytes > 0, fmt.Sprintf("its tables have %.1f of at most %.1f MiB", float64(s.TableBytes)/(1<<20), float64(s.MaxTableBytes)/(1<<20))},
			{s.PlainBytes > diagnosis.LargeStateBytes, fmt.Sprintf("each change saves %.1f MiB: keep records in a pc.Table (docs/guide/state.md#tables)", float64(s.PlainBytes)/(1<<20))},
			{s.Trouble != "", s.Trouble},
			{isOnlyLoading(s.Members), "the members are still loading the state, and the object serves as soon as one has it"},
			{s.Repaired > 0, fmt.Sprintf("members had another state than the others, and got theirs: %d times", s.Repaired)},
			{len(s.Different) > 0, "methods that members answered differently: " + strings.Join(s.Different, ", ")},
		} {
			if note.say {
				escape.Fprintln(w, note.text)
			}
		}
	})
}
