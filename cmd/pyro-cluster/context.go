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
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
)

func contextsOf(e *env.Env) settings.Store { return settings.Store{Dir: e.Machine.ConfigDir} }

func readContexts(e *env.Env) (*settings.Contexts, error) {
	all, err := contextsOf(e).Read()
	return all, env.SettingsError(err)
}

func updateContexts(e *env.Env, change func(*settings.Contexts) error) error {
	return env.SettingsError(contextsOf(e).Update(change))
}

func newContext(e *env.Env) *cobra.Command {
	cmd := env.NewGroup("context", "Save connection settings under a name",
		`context stores connection settings under a name: --ns, --timeout, the TLS flags and --secret-file.

Commands use the current context unless you select another with --context.  No context is used if the nodes are given by --ns, PCLUSTER_NS or PYRO_NS_HOST.
Contexts are stored in a file in your configuration directory.  That file holds the paths of key and secret files, never their contents.`,
		newContextAdd(e), newContextList(e), newContextUse(e), newContextShow(e), newContextRemove(e))
	for _, c := range cmd.Commands() {
		env.TypedOnly(c, append([]string{"context"}, env.ConnectionFlags...))
	}
	return cmd
}

func newContextAdd(e *env.Env) *cobra.Command {
	var force, use bool
	cmd := &cobra.Command{
		Use:   "add NAME --ns HOST:PORT,...",
		Short: "Save connection flags as a named context",
		Example: `  pyro-cluster context add dev --ns localhost:9090 --use
  pyro-cluster context add prod --ns n1.example.org:9090,n2.example.org:9090 --tls-ca ca.pem --secret-file ~/.pyro-secret`,
		Args: env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("ns") {
				return env.UsageError(errors.New("no --ns"), "name the nodes of the cluster")
			}
			if c, err := e.Client(); err != nil { // validates the files without connecting
				return err
			} else if err := c.Close(); err != nil {
				return err
			}
			saved, err := typedConnection(cmd.Flags())
			if err != nil {
				return err
			}
			name := args[0]
			err = updateContexts(e, func(all *settings.Contexts) error {
				if _, ok := all.Contexts[name]; ok && !force {
					return env.Fail(env.ExitFailed, fmt.Errorf("there is a context %s already", name), "replace it with --force")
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
			return printDone(e, cmd, "added", name, use)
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
	for _, name := range env.ConnectionFlags {
		f := flags.Lookup(name)
		if !f.Changed {
			continue
		}
		saved[name] = flagText(f)
		if kind, _ := pflag.UnquoteUsage(f); kind == "file" && saved[name] != "" && saved[name] != settings.SystemCA {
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
func printDone(e *env.Env, cmd *cobra.Command, done, name string, current bool) error {
	if current {
		for _, v := range []string{env.VariablePrefix + "NS", env.VariablePrefix + "CONTEXT", "PYRO_NS_HOST", "PYRO_NS_PORT"} {
			if value := e.Machine.Variables[v]; value != "" {
				escape.Fprintf(cmd.ErrOrStderr(), "%s is set (%s) and counts more than the current context\n", v, value)
			}
		}
	}
	return e.Print(cmd.OutOrStdout(), map[string]string{done: name}, func(w io.Writer) {
		escape.Fprintf(w, "%s %s\n", done, name)
		if done == "added" && !current {
			escape.Fprintf(w, "make it the current one with \"pyro-cluster context use %s\"\n", display.ShellWord(name))
		}
	})
}

func newContextList(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the contexts",
		Example: "  pyro-cluster context list",
		Args:    env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := readContexts(e)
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
			return e.Print(cmd.OutOrStdout(), list, func(w io.Writer) {
				env.Row(w, "CURRENT", "NAME", "NODES", "SECURITY")
				for _, c := range list {
					env.Row(w, map[bool]string{true: "*"}[c.Current], c.Name, c.Flags["ns"], securityText(c.Flags))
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

func newContextUse(e *env.Env) *cobra.Command {
	var none bool
	cmd := &cobra.Command{
		Use:   "use NAME | --none",
		Short: "Set the current context",
		Example: `  pyro-cluster context use prod
  pyro-cluster context use --none`,
		Args: func(cmd *cobra.Command, args []string) error {
			if none {
				return env.Exactly()(cmd, args)
			}
			return env.Exactly("NAME")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			name := strings.Join(args, "")
			err := updateContexts(e, func(all *settings.Contexts) error {
				if _, err := all.Get(name); err != nil && !none {
					return err
				}
				all.Current = name
				return nil
			})
			if err != nil {
				return err
			}
			return printDone(e, cmd, "using", cmp.Or(name, "no context"), !none)
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "unset the current context")
	return cmd
}

func newContextShow(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "show [NAME]",
		Short:   "Print the settings of a context (default: the current context)",
		Example: "  pyro-cluster context show prod",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return env.Exactly("NAME")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := readContexts(e)
			if err != nil {
				return err
			}
			name := cmp.Or(strings.Join(args, ""), all.Current)
			if name == "" {
				return env.Fail(env.ExitNotFound, errors.New("there is no current context"), `see "pyro-cluster context list"`)
			}
			saved, err := all.Get(name)
			if err != nil {
				return env.SettingsError(err)
			}
			return e.Print(cmd.OutOrStdout(), saved, func(w io.Writer) {
				for _, flag := range slices.Sorted(maps.Keys(saved)) {
					env.Row(w, "--"+flag, saved[flag])
				}
			})
		},
	}
}

func newContextRemove(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "remove NAME",
		Aliases: []string{"rm"},
		Short:   "Remove a context",
		Example: "  pyro-cluster context remove dev",
		Args:    env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := updateContexts(e, func(all *settings.Contexts) error {
				if _, err := all.Get(args[0]); err != nil {
					return err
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
			return printDone(e, cmd, "removed", args[0], false)
		},
	}
}
