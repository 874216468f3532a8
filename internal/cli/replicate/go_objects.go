package replicate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// goObjects returns the replicated Go object of that name, or with an empty name all that the caller may see.
func goObjects(e *env.Env, cmd *cobra.Command, name string) (objects []diagnosis.GoObject, err error) {
	var text string
	err = e.WithNodeProxy(cmd, func(ctx context.Context, proxy core.ProxyOptions) error {
		return callService(ctx, naming.AdminID, e.Nodes, proxy, "go_objects", &text, name)
	})
	if errors.Is(err, python.AttributeError) { // a node of 0.10
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return objects, json.Unmarshal([]byte(text), &objects)
}

// goObjectError refuses a command for Python objects.
type goObjectError struct{ object diagnosis.GoObject }

func (e *goObjectError) Error() string {
	return e.object.Object + " is a replicated Go object, and this command is only for Python objects"
}

// goAdvice says what takes the place of a subcommand for a Go object.
var goAdvice = map[string]string{
	"end":     `to delete it, stop its replicas, and remove its two topics with "pyro-cluster events remove": see docs/go/replicas.md#delete-an-object`,
	"state":   `"pyro-cluster backup save" saves its state`,
	"load":    `"pyro-cluster restore" brings back its state from a backup`,
	"save":    "its replicas save the state by themselves",
	"rewrite": "its replicas save the whole state in the format of their build",
	"skip":    "restart the replica whose call hangs",
}

// refuseGoObject returns an error if a name is that of a replicated Go object.
func refuseGoObject(e *env.Env, cmd *cobra.Command, name string) error {
	objects, _ := goObjects(e, cmd, name) // An error only costs the explanation.
	if name == "" || len(objects) == 0 {
		return nil
	}
	advice := cmp.Or(goAdvice[cmd.Name()], "its replicas join by themselves, so start or stop them, or choose another name")
	return env.Fail(env.ExitNotFound, &goObjectError{objects[0]}, advice)
}

// summarize describes an object in one line, as in "Go, active mode; serving: v1; standby: v2".
func summarize(o *diagnosis.GoObject) string {
	if len(o.Members) == 0 {
		return "Go; no replica is running"
	}
	text := "Go, " + o.Mode + " mode"
	for _, role := range []string{diagnosis.RoleServing, diagnosis.RolePrimary, diagnosis.RoleStandby, diagnosis.RoleBlocked} {
		if members := o.With(role); len(members) > 0 {
			text += fmt.Sprintf("; %s: %s", role, cmp.Or(strings.Join(diagnosis.BuildsOf(members), ", "), "unknown build"))
		}
	}
	return text
}

// orGoStatus prints the status of a Go object if err says that the name is one.  It returns other errors as they are.
func orGoStatus(e *env.Env, cmd *cobra.Command, err error) error {
	if refusal, ok := errors.AsType[*goObjectError](err); ok {
		return printGoStatus(e, cmd, &refusal.object)
	}
	return err
}

func printGoStatus(e *env.Env, cmd *cobra.Command, o *diagnosis.GoObject) error {
	return e.Print(cmd.OutOrStdout(), o, func(w io.Writer) {
		if len(o.Members) == 0 {
			escape.Fprintf(w, "%s is a replicated Go object, and no replica is running\n", o.Object)
		} else {
			env.Row(w, "MEMBER", "ROLE", "BUILD", "SINCE", "REASON")
			for _, m := range o.Members {
				env.Row(w, m.URI, m.Role, m.Build, m.Since.Format(time.RFC3339), display.ErrorText(m.Reason))
			}
			escape.Fprintf(w, "%s is a replicated Go object in %s mode\n", o.Object, o.Mode)
		}
		for _, m := range o.Members {
			if m.Disagreement != "" {
				escape.Fprintf(w, "%s disagrees with another replica, so a method is not deterministic: %s\n", m.URI, m.Disagreement)
			}
		}
		if o.StateLost {
			fmt.Fprintln(w, "the cluster was restored from a backup that lacks its state")
		}
		if o.StateLost || len(o.With(diagnosis.RoleBlocked)) > 0 {
			fmt.Fprintln(w, `"pyro-cluster status" says what to do`)
		}
	})
}
