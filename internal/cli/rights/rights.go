// Package rights has the command "acl", which manages a cluster's access control list.
package rights

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const help = `acl manages the access control list (ACL), which determines who may look up, register and remove names, call methods, publish, subscribe,
hold locks, and administer the cluster.

The cluster stores the rules, and they apply on all nodes.  If there are no rules, everybody may do everything, except that only programs running
on a node's own machine may administer the cluster.  See docs/operate/access.md for examples.`

// Command returns the command "acl".
func Command(e *env.Env) *cobra.Command {
	return env.NewGroup("acl", "Manage the access control list (ACL)", help,
		newSet(e), newList(e), newTest(e), newExplain(e))
}

func newSet(e *env.Env) *cobra.Command {
	var standard bool
	var revision uint64
	cmd := &cobra.Command{
		Use:   "set FILE",
		Short: "Replace the ACL with the rules in a file",
		Long:  `set replaces the cluster's rules with the rules in FILE, or on standard input if FILE is "-".  It requires the admin permission.  To prevent a lockout, the cluster rejects rules that would take this permission away from the caller.`,
		Example: `  pyro-cluster acl test rules.yaml --as joe --do call:bank.deposit
  pyro-cluster acl set rules.yaml
  pyro-cluster acl set --default`,
		Args: func(cmd *cobra.Command, args []string) error {
			if standard {
				return env.Exactly()(cmd, args)
			}
			return env.Exactly("FILE")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			text := ""
			if !standard {
				var err error
				if text, err = readRules(cmd, args[0]); err != nil {
					return err
				}
			}
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				if err := c.SetRules(ctx, text, revision); err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), map[string]bool{"ok": true}, func(w io.Writer) {
					fmt.Fprintln(w, "the rules hold")
				})
			})
		},
	}
	cmd.Flags().BoolVar(&standard, "default", false, "restore the default permissions, which apply when there are no rules")
	cmd.Flags().Uint64Var(&revision, "revision", 0, "fail if the rules have changed since this `revision`, as printed by \"acl list\"; 0 skips the check")
	return cmd
}

// readRules reads and validates a file of ACL rules, and returns its text.
func readRules(cmd *cobra.Command, file string) (string, error) {
	in := cmd.InOrStdin()
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return "", env.UsageError(err, "name a file with rules")
		}
		defer f.Close()
		in = f
	}
	text, err := textfile.Read(in, acl.MaxBytes)
	var r *acl.Rules
	if err == nil {
		r, err = acl.Parse(string(text))
	}
	if err == nil {
		err = r.Check()
	}
	if err != nil {
		return "", env.UsageError(fmt.Errorf("%s: %w", file, err), "see docs/operate/access.md for an example")
	}
	warn(cmd, string(text))
	return string(text), nil
}

// warn prints warnings about ACL entries that probably do not match what was intended.
func warn(cmd *cobra.Command, text string) {
	if r, err := acl.Parse(text); err == nil {
		for _, warning := range r.Warnings() {
			escape.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
		}
	}
}

// rules is what list prints.
type rules struct {
	Text     string     `json:"text"`
	Revision uint64     `json:"revision"`
	Changed  *time.Time `json:"changed"` // nil for the default
	By       string     `json:"by"`
}

func newList(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls", "show"},
		Short:   "Print the ACL",
		Example: "  pyro-cluster acl list > rules.yaml",
		Args:    env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				now, err := c.Rules(ctx)
				if err != nil {
					return err
				}
				warn(cmd, now.Text)
				r := rules{Text: now.Text, Revision: now.Revision, By: now.Actor}
				what := "no ACL has been set: these rules are the default"
				if now.Text == "" {
					r.Text = acl.Default
				} else {
					r.Changed = &now.Changed
					what = fmt.Sprintf("set by %s at %s, revision %d", now.Actor, now.Changed.Format(time.DateTime), now.Revision)
				}
				return e.Print(cmd.OutOrStdout(), r, func(w io.Writer) { io.WriteString(w, "# "+escape.Line(what)+"\n"+r.Text) })
			})
		},
	}
}

// question is a request to check against the ACL.
type question struct {
	who   string
	local bool
	do    string
}

func (q *question) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&q.do, "do", "", "action to check: `ACTION:NAME`, such as call:bank.deposit or publish:prices.eu, or admin")
	cmd.Flags().StringVar(&q.who, "as", "", "`name` of the caller, as in its certificate, secret or token; empty for an anonymous caller")
	cmd.Flags().BoolVar(&q.local, "local", false, "assume that the caller runs on a node's own machine")
}

func newTest(e *env.Env) *cobra.Command {
	var q question
	cmd := &cobra.Command{
		Use:   "test FILE --do ACTION:NAME",
		Short: "Test the rules in a file, without a cluster",
		Long: `test checks an action against the rules in FILE, and prints the rule that allows or denies it.  It does not need a cluster.  The exit
code is 0 if the action is allowed, and 5 if it is denied.`,
		Example: `  pyro-cluster acl test rules.yaml --as joe --do call:bank.deposit
  pyro-cluster acl test rules.yaml --local --do admin`,
		Args: env.Exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := readRules(cmd, args[0])
			if err != nil {
				return err
			}
			return decide(e, cmd, text, q)
		},
	}
	q.add(cmd)
	return env.Offline(cmd)
}

func newExplain(e *env.Env) *cobra.Command {
	var q question
	cmd := &cobra.Command{
		Use:   "explain --do ACTION:NAME",
		Short: "Show whether the ACL allows an action, and which rule decides",
		Long: `explain checks an action against the cluster's ACL, for the caller named by --as.  If you give neither --as nor --local, it checks your own
permissions, and shows the identity that the cluster sees for you.  The exit code is 0 if the action is allowed, and 5 if it is denied.`,
		Example: `  pyro-cluster acl explain --do admin
  pyro-cluster acl explain --as joe --do call:bank.deposit`,
		Args: env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				// The warning comes last, because a server that hangs could use up the time for the answer.
				defer warnIfUnenforced(ctx, cmd, c, q.do)
				if cmd.Flags().Changed("as") || q.local {
					now, err := c.Rules(ctx)
					if err != nil {
						return err
					}
					if now.Text == "" {
						now.Text = acl.Default
					}
					warn(cmd, now.Text)
					return decide(e, cmd, now.Text, q)
				}
				do, name, err := acl.ParseAction(q.do)
				if err != nil {
					return badAction(q.do, err)
				}
				allowed, reason, err := c.Explain(ctx, do, name)
				if err != nil {
					return err
				}
				return printAnswer(e, cmd, allowed, reason)
			})
		},
	}
	q.add(cmd)
	return cmd
}

// warnIfUnenforced names the servers at which a direct call could bypass the rules for an action.
func warnIfUnenforced(ctx context.Context, cmd *cobra.Command, c *naming.Client, action string) {
	do, name, err := acl.ParseAction(action)
	if err != nil || do != acl.Call {
		return
	}
	object := name[:strings.LastIndexByte(name, '.')]
	for _, note := range diagnosis.Unenforced(ctx, c, object) {
		escape.Fprintln(cmd.ErrOrStderr(), "warning:", note)
	}
}

func badAction(do string, err error) error {
	err = fmt.Errorf("--do: %w", err)
	if do == "" {
		err = errors.New("no --do")
	}
	return env.UsageError(err, "give --do call:bank.deposit, for instance")
}

// decide evaluates q against the ACL rules in text, and prints the decision.
func decide(e *env.Env, cmd *cobra.Command, text string, q question) error {
	r, err := acl.Parse(text)
	if err != nil {
		return err
	}
	do, name, err := acl.ParseAction(q.do)
	if err != nil {
		return badAction(q.do, err)
	}
	d := r.Decide(acl.Caller{Name: q.who, Local: q.local}, do, name)
	return printAnswer(e, cmd, d.Allowed, d.String())
}

func printAnswer(e *env.Env, cmd *cobra.Command, allowed bool, reason string) error {
	type decision struct {
		Allowed bool   `json:"allowed"`
		Reason  string `json:"reason"`
	}
	word := map[bool]string{true: "allowed", false: "refused"}[allowed]
	err := e.Print(cmd.OutOrStdout(), decision{allowed, reason}, func(w io.Writer) { escape.Fprintf(w, "%s: %s\n", word, reason) })
	if err == nil && !allowed {
		err = env.ExitStatus(env.ExitRefused)
	}
	return err
}
