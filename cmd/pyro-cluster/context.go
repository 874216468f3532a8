package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// contexts is the content of the contexts file.  A context is a set of [connectionFlags].  It holds the
// names of files with secrets, never the secrets.
type contexts struct {
	Version  uint64                       `yaml:"version,omitempty"`
	Current  string                       `yaml:"current,omitempty"`
	Contexts map[string]map[string]string `yaml:"contexts"`
}

func newContext(g *globals) *cobra.Command {
	cmd := newGroup("context", "Save connection settings under a name",
		`context stores connection settings under a name: --ns, --timeout, the TLS flags and --secret-file.

Commands use the current context unless you select another with --context.  No context is used if the nodes are given by --ns, PCLUSTER_NS or PYRO_NS_HOST.
Contexts are stored in a file in your configuration directory.  That file holds the paths of key and secret files, never their contents.`,
		newContextAdd(g), newContextList(g), newContextUse(g), newContextShow(g), newContextRemove(g))
	for _, c := range cmd.Commands() {
		addNote(c, typedNote, append([]string{"context"}, connectionFlags...))
	}
	return cmd
}

func newContextAdd(g *globals) *cobra.Command {
	var force, use bool
	cmd := &cobra.Command{
		Use:   "add NAME --ns HOST:PORT,...",
		Short: "Save connection flags as a named context",
		Example: `  pyro-cluster context add dev --ns localhost:9090 --use
  pyro-cluster context add prod --ns n1.example.org:9090,n2.example.org:9090 --tls-ca ca.pem --secret-file ~/.pyro-secret`,
		Args: exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("ns") {
				return usageError(errors.New("no --ns"), "name the nodes of the cluster")
			}
			if c, err := g.client(); err != nil { // validates the files without connecting
				return err
			} else if err := c.Close(); err != nil {
				return err
			}
			saved, err := typedConnection(cmd.Flags())
			if err != nil {
				return err
			}
			name := args[0]
			err = g.contexts().update(func(all *contexts) error {
				if _, ok := all.Contexts[name]; ok && !force {
					return &failure{exitFailed, fmt.Errorf("there is a context %s already", name), "replace it with --force"}
				}
				all.Contexts[name] = saved
				if use {
					all.Current = name
				}
				return nil
			})
			if err != nil {
				return err
			}
			return g.printDone(cmd, "added", name, use)
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "replace the context if it exists")
	cmd.Flags().BoolVar(&use, "use", false, "make it the current context")
	return cmd
}

// typedConnection returns the flags of a connection that were typed.  Names of files are made
// absolute, since the context is used in other directories.
func typedConnection(flags *pflag.FlagSet) (map[string]string, error) {
	saved := map[string]string{}
	for _, name := range connectionFlags {
		f := flags.Lookup(name)
		if !f.Changed {
			continue
		}
		saved[name] = flagText(f)
		if kind, _ := pflag.UnquoteUsage(f); kind == "file" && saved[name] != "" && saved[name] != systemCA {
			path, err := filepath.Abs(saved[name])
			if err != nil {
				return nil, err
			}
			saved[name] = path
		}
	}
	return saved, nil
}

// printDone reports the change of a context, and warns of variables that override the current one.
func (g *globals) printDone(cmd *cobra.Command, done, name string, current bool) error {
	if current {
		for _, v := range []string{variablePrefix + "NS", variablePrefix + "CONTEXT", "PYRO_NS_HOST", "PYRO_NS_PORT"} {
			if value := g.env.variables[v]; value != "" {
				fmt.Fprintf(cmd.ErrOrStderr(), "%s is set (%s) and counts more than the current context\n", v, value)
			}
		}
	}
	return g.print(cmd.OutOrStdout(), map[string]string{done: name}, func(w io.Writer) {
		fmt.Fprintf(w, "%s %s\n", done, name)
		if done == "added" && !current {
			fmt.Fprintf(w, "make it the current one with \"pyro-cluster context use %s\"\n", display.ShellWord(name))
		}
	})
}

func newContextList(g *globals) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the contexts",
		Example: "  pyro-cluster context list",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := g.contexts().read()
			if err != nil {
				return err
			}
			type entry struct {
				Name    string            `json:"name"`
				Current bool              `json:"current"`
				Flags   map[string]string `json:"flags"`
			}
			list := []entry{}
			for _, name := range slices.Sorted(maps.Keys(all.Contexts)) {
				list = append(list, entry{name, name == all.Current, all.Contexts[name]})
			}
			return g.print(cmd.OutOrStdout(), list, func(w io.Writer) {
				row(w, "CURRENT", "NAME", "NODES", "SECURITY")
				for _, e := range list {
					row(w, map[bool]string{true: "*"}[e.Current], e.Name, e.Flags["ns"], securityText(e.Flags))
				}
			})
		},
	}
}

// securityText says in a word or two how a context connects.
func securityText(saved map[string]string) string {
	var texts []string
	if saved["tls-ca"] != "" {
		texts = append(texts, "TLS")
	}
	if saved["tls-cert"] != "" {
		texts = append(texts, "certificate")
	}
	if saved["secret-file"] != "" {
		texts = append(texts, "secret")
	}
	return strings.Join(texts, ", ")
}

func newContextUse(g *globals) *cobra.Command {
	var none bool
	cmd := &cobra.Command{
		Use:   "use NAME | --none",
		Short: "Set the current context",
		Example: `  pyro-cluster context use prod
  pyro-cluster context use --none`,
		Args: func(cmd *cobra.Command, args []string) error {
			if none {
				return exactly()(cmd, args)
			}
			return exactly("NAME")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			name := strings.Join(args, "")
			err := g.contexts().update(func(all *contexts) error {
				if _, ok := all.Contexts[name]; !ok && !none {
					return all.unknown(name)
				}
				all.Current = name
				return nil
			})
			if err != nil {
				return err
			}
			return g.printDone(cmd, "using", cmp.Or(name, "no context"), !none)
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "unset the current context")
	return cmd
}

func newContextShow(g *globals) *cobra.Command {
	return &cobra.Command{
		Use:     "show [NAME]",
		Short:   "Print the settings of a context (default: the current context)",
		Example: "  pyro-cluster context show prod",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return exactly("NAME")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := g.contexts().read()
			if err != nil {
				return err
			}
			name := cmp.Or(strings.Join(args, ""), all.Current)
			if name == "" {
				return &failure{exitNotFound, errors.New("there is no current context"), `see "pyro-cluster context list"`}
			}
			saved, ok := all.Contexts[name]
			if !ok {
				return all.unknown(name)
			}
			return g.print(cmd.OutOrStdout(), saved, func(w io.Writer) {
				for _, flag := range slices.Sorted(maps.Keys(saved)) {
					row(w, "--"+flag, saved[flag])
				}
			})
		},
	}
}

func newContextRemove(g *globals) *cobra.Command {
	return &cobra.Command{
		Use:     "remove NAME",
		Aliases: []string{"rm"},
		Short:   "Remove a context",
		Example: "  pyro-cluster context remove dev",
		Args:    exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := g.contexts().update(func(all *contexts) error {
				if _, ok := all.Contexts[args[0]]; !ok {
					return all.unknown(args[0])
				}
				delete(all.Contexts, args[0])
				if all.Current == args[0] {
					all.Current = ""
				}
				return nil
			})
			if err != nil {
				return err
			}
			return g.printDone(cmd, "removed", args[0], false)
		},
	}
}

func (c *contexts) unknown(name string) error {
	return &failure{exitNotFound, fmt.Errorf("there is no context %s", name),
		didYouMean(name, slices.Collect(maps.Keys(c.Contexts)), `see "pyro-cluster context list"`)}
}
