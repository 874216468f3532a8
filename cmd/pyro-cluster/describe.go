package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/spelling"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/introspect"
)

func newDescribe(e *env.Env) *cobra.Command {
	f := &callFlags{}
	cmd := &cobra.Command{
		Use:   "describe OBJECT",
		Short: "Show the methods, parameters and attributes of an object",
		Long: `describe lists the methods and attributes of an object, or of one member of an object group.  OBJECT is a URI, as for "pyro-cluster call".

The amount of detail depends on the server.  Go servers publish parameter types.  A Go server can also register parameter names and method
descriptions, and the code that "pyro-cluster gen" generates does so.  Servers that use the Python package publish parameters and type hints, but not
default values or docstrings.  Stock Pyro servers publish only the names of methods and attributes.  For a replicated Python object, the nodes
also publish only these names.`,
		Example: "  pyro-cluster describe PYRONAME:jokegen\n  pyro-cluster describe PYRO:bank@db1.example.org:7000 -o json",
		Args:    env.Exactly("OBJECT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := describeArg(e, cmd, args[0], f)
			if err != nil {
				return err
			}
			return e.Print(cmd.OutOrStdout(), d.value(), d.write)
		},
	}
	f.addHandshake(cmd.Flags())
	return cmd
}

func describeArg(e *env.Env, cmd *cobra.Command, object string, f *callFlags) (*described, error) {
	ref, err := python.ParseReference(object)
	if err != nil {
		return nil, env.UsageError(env.BadReference(object, err), hintReference(object))
	}
	ctx, cancel, err := e.Context(cmd)
	if err != nil {
		return nil, err
	}
	defer cancel()
	return describe(ctx, e, ref, f)
}

// described is the metadata of a remote object.
type described struct {
	name    string
	members int // number of servers behind the name
	uri     python.URI
	meta    core.Metadata
	details *expose.Details // nil if the server provides none
}

// isReplicated reports whether a node has answered for a replicated Python object.  The only other
// servers that take numbered calls are written in Go, and those provide details.
func (d *described) isReplicated() bool {
	isNumbered := func(method string) bool { return d.meta.Contracts[method] == expose.Numbered }
	return d.details == nil && slices.ContainsFunc(d.meta.Methods, isNumbered)
}

// describe asks the first server of ref that answers.
func describe(ctx context.Context, e *env.Env, ref python.Reference, f *callFlags) (*described, error) {
	target, err := f.target(ctx, e, ref)
	if err != nil {
		return nil, err
	}
	return describeGroup(ctx, e, ref, target, f)
}

func describeGroup(ctx context.Context, e *env.Env, ref python.Reference, target failover.Group, f *callFlags) (*described, error) {
	opts, err := f.proxy(e, ref)
	if err != nil {
		return nil, err
	}
	members := slices.Clone(target.Members)
	slices.SortStableFunc(members, func(a, b failover.Member) int { return cmp.Compare(rank(a), rank(b)) })
	err = errors.New("it has no members")
	for _, m := range members {
		d := &described{name: target.Name, members: len(members), uri: m.URI}
		if d.meta, d.details, err = introspect.Object(ctx, d.uri, opts); err == nil {
			return d, nil
		}
	}
	code, hint := env.ClassifyUnreachable(env.RootCause(err), "--handshake-file", env.HintServers)
	return nil, env.Fail(code, env.Unreachable(target.Name, err), hint)
}

// rank puts members that are alive first.
func rank(m failover.Member) int {
	if m.Alive {
		return 0
	}
	return 1
}

// methodRow is a method as it is printed.
type methodRow struct {
	Name      string `json:"name"`
	Signature string `json:"signature,omitempty"` // empty: not known
	Oneway    bool   `json:"oneway"`
	Contract  string `json:"contract"`
	Doc       string `json:"doc,omitempty"`
}

func (d *described) methods() []methodRow {
	rows := make([]methodRow, len(d.meta.Methods))
	for i, name := range d.meta.Methods {
		rows[i] = methodRow{Name: name, Oneway: slices.Contains(d.meta.Oneway, name), Contract: d.meta.Contracts[name].String()}
		if d.details != nil {
			rows[i].Signature, rows[i].Doc = d.details.Methods[name], strings.TrimSpace(d.details.Docs[name])
		}
	}
	if d.isReplicated() {
		return slices.DeleteFunc(rows, methodRow.transfersState)
	}
	return rows
}

// transfersState reports whether this is a method of a replica that only the nodes may call.
func (m methodRow) transfersState() bool { return m.Name == "pc_get_state" || m.Name == "pc_set_state" }

func (d *described) value() any {
	v := struct {
		URI        string      `json:"uri"`
		Class      string      `json:"class,omitempty"`
		Doc        string      `json:"doc,omitempty"`
		Methods    []methodRow `json:"methods"`
		Attributes []string    `json:"attributes"`
	}{URI: d.uri.String(), Methods: d.methods(), Attributes: append([]string{}, d.meta.Attrs...)}
	if d.details != nil {
		v.Class, v.Doc = d.details.Class, strings.TrimSpace(d.details.Doc)
	}
	return v
}

// write prints methods as people know them from Python's help().
func (d *described) write(w io.Writer) {
	from := d.uri.String()
	if d.isReplicated() {
		from += ", a replicated object"
	} else if d.members > 1 {
		from += fmt.Sprintf(", one of %d servers", d.members)
	}
	class := ""
	if d.details != nil && d.details.Class != "" {
		class = " (" + env.Printable(d.details.Class) + ")"
	}
	escape.Fprintf(w, "%s%s at %s\n", d.name, class, from)
	if d.details != nil && d.details.Doc != "" {
		writeIndented(w, d.details.Doc)
	}
	if len(d.meta.Methods) > 0 {
		fmt.Fprint(w, "\nMethods:\n")
	}
	for _, m := range d.methods() {
		var notes []string
		if m.Oneway {
			notes = append(notes, "nobody waits for it")
		}
		if m.Contract != "plain" {
			notes = append(notes, m.Contract)
		}
		signature := cmp.Or(m.Signature, "(...)")
		if len(notes) > 0 {
			signature += "  [" + strings.Join(notes, ", ") + "]"
		}
		escape.Fprintf(w, "  %s%s\n", m.Name, env.Printable(signature))
		if m.Doc != "" {
			writeIndented(w, m.Doc)
		}
	}
	if len(d.meta.Attrs) > 0 {
		escape.Fprintf(w, "\nAttributes:\n  %s\n", strings.Join(d.meta.Attrs, ", "))
	}
	if d.isReplicated() {
		fmt.Fprint(w, "\nThe nodes do not know the parameters.  Describe a member from \"pyro-cluster replicate status\", or see the web UI.\n")
	} else if d.details == nil {
		fmt.Fprint(w, "\nThis server does not publish parameters and descriptions.\n")
	}
}

func writeIndented(w io.Writer, text string) {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		fmt.Fprintf(w, "      %s\n", env.Printable(strings.TrimRight(line, "\n")))
	}
}

// maxNamed is how many methods an error names.
const maxNamed = 8

// has tells whether the object has a method, or an attribute.
func (d *described) has(member string, attribute bool) bool {
	if attribute {
		return slices.Contains(d.meta.Attrs, member)
	}
	return slices.Contains(d.meta.Methods, member)
}

// unknownMember suggests what an unknown method or attribute may have meant, the nearest first.
func (d *described) unknownMember(name string, attribute bool) string {
	known := d.meta.Methods
	switch {
	case attribute && d.has(name, false):
		return "it is a method: leave --attr out"
	case !attribute && d.has(name, true):
		return "it is an attribute: read it with --attr"
	case attribute:
		known = d.meta.Attrs
	}
	if len(known) == 0 {
		return `see "pyro-cluster describe"`
	}
	known = spelling.Nearest(name, known)
	more := ""
	if rest := len(known) - maxNamed; rest > 0 {
		known, more = known[:maxNamed], fmt.Sprintf(" and %d more", rest)
	}
	return "it has " + strings.Join(known, ", ") + more
}
