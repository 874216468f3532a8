package main

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// completionTimeout is how long a shell waits for suggestions.  It is short, because a person is
// waiting.
const completionTimeout = 700 * time.Millisecond

// completer suggests arguments and values of flags to a shell.
type completer struct{ env *env.Env }

// completeArgs completes the arguments of a command, with one function per position.  Errors are never
// printed, since they would garble the user's line.
func (co completer) completeArgs(suggest ...suggestions) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) >= len(suggest) || settingsLoader(co).load(cmd) != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		var matching []string
		for _, s := range suggest[len(args)](cmd, args) {
			// The shell prints suggestions as they are, and reads tabs and line ends as separators.
			if strings.HasPrefix(s, toComplete) && env.Printable(s) == s {
				matching = append(matching, s)
			}
		}
		slices.Sort(matching)
		return matching, cobra.ShellCompDirectiveNoFileComp
	}
}

// ask runs f with a client and a context that ends after completionTimeout.
func (co completer) ask(cmd *cobra.Command, f func(ctx context.Context, c *naming.Client)) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	c, err := co.env.Client()
	if err != nil {
		return
	}
	defer c.Close()
	f(ctx, c)
}

// registeredNames returns the names in the name server.
func (co completer) registeredNames(cmd *cobra.Command, _ []string) (names []string) {
	co.ask(cmd, func(ctx context.Context, c *naming.Client) {
		if entries, err := c.List(ctx, naming.Query{}); err == nil {
			names = slices.Sorted(maps.Keys(maps.Collect(entries)))
		}
	})
	return names
}

// lockNames returns the names of the locks that are held.
func (co completer) lockNames(cmd *cobra.Command, _ []string) (names []string) {
	co.ask(cmd, func(ctx context.Context, c *naming.Client) {
		locks, _ := c.Locks(ctx, "")
		for _, l := range locks {
			names = append(names, l.Name)
		}
	})
	return names
}

// objects returns the registered names as PYRONAME URIs.
func (co completer) objects(cmd *cobra.Command, before []string) []string {
	names := co.registeredNames(cmd, before)
	for i := range names {
		names[i] = "PYRONAME:" + names[i]
	}
	return names
}

// methods returns the methods of the object that the first argument names.
func (co completer) methods(cmd *cobra.Command, before []string) []string {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	ref, err := python.ParseReference(before[0])
	if err != nil {
		return nil
	}
	d, err := describe(ctx, co.env, ref, &callFlags{})
	if err != nil {
		return nil
	}
	return d.meta.Methods
}

// nodeNames are the ids and names of the cluster's nodes.
func (co completer) nodeNames(cmd *cobra.Command, _ []string) (ids []string) {
	co.ask(cmd, func(ctx context.Context, c *naming.Client) {
		nodes, err := c.Nodes(ctx)
		if err != nil {
			return
		}
		for _, n := range nodes {
			ids = append(ids, n.ID)
			if n.Name != "" {
				ids = append(ids, n.Name)
			}
		}
	})
	return ids
}

// contextNames returns the names of the saved contexts.
func (co completer) contextNames(*cobra.Command, []string) []string {
	all, err := readContexts(co.env)
	if err != nil {
		return nil
	}
	return slices.Sorted(maps.Keys(all.Contexts))
}

// suggestions returns the completions for one argument, given the arguments before it.
type suggestions func(cmd *cobra.Command, before []string) []string

// arguments are the suggestions for the arguments of commands.
func (co completer) arguments() map[string][]suggestions {
	return map[string][]suggestions{
		"call": {co.objects, co.methods}, "describe": {co.objects}, "contract show": {co.objects}, "contract diff": {co.objects, co.objects},
		"ns lookup": {co.registeredNames}, "ns remove": {co.registeredNames}, "ns set-metadata": {co.registeredNames},
		"ns members": {co.registeredNames}, "ns join": {co.registeredNames}, "ns leave": {co.registeredNames},
		"ns drain": {co.registeredNames}, "ns resume": {co.registeredNames},
		"ns holder": {co.lockNames}, "lock": {co.lockNames}, "elect": {co.lockNames},
		"cluster remove": {co.nodeNames},
		"context use":    {co.contextNames}, "context show": {co.contextNames}, "context remove": {co.contextNames},
	}
}

// addCompletion makes shells complete arguments, flags that take one of a few words, and --context
// and --to.
func (co completer) addCompletion(root *cobra.Command) {
	for path, suggest := range co.arguments() {
		if cmd, _, err := root.Find(strings.Fields(path)); err == nil {
			cmd.ValidArgsFunction = co.completeArgs(suggest...)
		}
	}
	if err := co.completeFlags(root); err != nil {
		panic(err) // a flag's completion was registered twice
	}
}

func (co completer) completeFlags(cmd *cobra.Command) error {
	var err error
	add := func(f *pflag.Flag) {
		if _, done := cmd.GetFlagCompletionFunc(f.Name); done {
			return // inherited
		}
		switch words := env.ChoicesOf(f); {
		case words != nil:
			err = cmd.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
		default:
			suggest := map[string]suggestions{"context": co.contextNames, "to": co.nodeNames}[f.Name]
			if suggest == nil {
				return
			}
			err = cmd.RegisterFlagCompletionFunc(f.Name, func(cmd *cobra.Command, _ []string, toComplete string) ([]string, cobra.ShellCompDirective) {
				return co.completeArgs(suggest)(cmd, nil, toComplete)
			})
		}
	}
	cmd.PersistentFlags().VisitAll(add)
	// Cobra's LocalNonPersistentFlags would copy and sort the inherited flags of every command, at each start.
	cmd.Flags().VisitAll(add)
	for _, c := range cmd.Commands() {
		if err == nil {
			err = co.completeFlags(c)
		}
	}
	return err
}
