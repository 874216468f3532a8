package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// callFlags are the flags of one call.
type callFlags struct {
	kwargs             []string
	serializer         string
	handshakeFile      string
	allText            bool
	attr               bool
	idempotent         bool
	oneway             bool
	traceback, receipt bool
	pick               string
}

func newCall(e *env.Env) *cobra.Command {
	f := &callFlags{} // no serializer: core finds one that the server has
	cmd := &cobra.Command{
		Use:   "call OBJECT METHOD [ARG...]",
		Short: "Call a method of an object or of an object group",
		Long: `call calls a method and prints the result.  Strings are printed as they are, and other values as JSON.  The items of a stream are printed as they arrive.
In JSON, NaN and the infinities are the strings "NaN", "Infinity" and "-Infinity".

OBJECT is a URI:
  PYRONAME:bank                     a name or an object group, looked up on the nodes in --ns
  PYRONAME:bank@n1:9090,n2:9090     the same, looked up on the given nodes
  PYRO:bank@h1:7000,h2:7000         an object on one or several servers, without a name server
  PYROMETA:printer,floor:3          any object that has these tags
  PYRO://h1:7000/bank               an older syntax, as are PYRONAME://n1/bank and PYROLOC://h1:7000/bank

An argument that is valid JSON (5, true, null, [1,2], {"a":1}, "5") is sent as that value, and any other argument as a string.  --string sends all arguments as strings.

If a failed call definitely did not run, it is retried on another server of the group.  With --idempotent, a call that may have run is retried too.`,
		Example: `  pyro-cluster call PYRONAME:jokegen joke Irmen
  pyro-cluster call PYRONAME:bank balance irmen --kw currency=EUR --idempotent
  pyro-cluster call PYRO:bank@db1.example.org:7000 balance irmen -o json
  pyro-cluster call PYRONAME:bank interest --attr`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return env.UsageError(fmt.Errorf("got %s, want OBJECT METHOD [ARG...]", display.Count(len(args), "argument")), env.SeeHelp(cmd))
			}
			return env.Exclusive("attr", "oneway")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(e, cmd, args) },
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&f.kwargs, "kw", nil, "keyword argument, `name=value`; may be repeated")
	flags.Var(env.Choice(&f.serializer, "serpent", "marshal", "json", "msgpack"), "serializer", "serializer for the call (default: msgpack, or serpent if the server does not support msgpack)")
	f.addHandshake(flags)
	flags.BoolVar(&f.allText, "string", false, "send all arguments as strings")
	flags.BoolVar(&f.attr, "attr", false, "treat METHOD as an attribute: read it, or set it if an ARG is given")
	flags.BoolVar(&f.idempotent, "idempotent", false, "declare that the method is safe to run twice, even if other clients call it in between")
	flags.Var(env.Choice(&f.pick, failover.PickerNames()...), "pick", "how to choose the group member that gets the call: two-choices (the default) prefers less busy members, in-order picks the first healthy member, and stay keeps to one member until it fails")
	flags.BoolVar(&f.oneway, "oneway", false, "do not wait for the method to run")
	flags.BoolVar(&f.traceback, "traceback", false, "print the remote traceback of an exception")
	flags.BoolVar(&f.receipt, "explain", false, "print which servers were tried, the outcome of each attempt, and how long it took")
	return cmd
}

func (f *callFlags) addHandshake(flags *pflag.FlagSet) {
	flags.StringVar(&f.handshakeFile, "handshake-file", "", "`file` with the handshake that the object's servers require: either a secret or token on the first line, or a JSON object")
}

func (f *callFlags) run(e *env.Env, cmd *cobra.Command, args []string) error {
	ref, err := python.ParseReference(args[0])
	if err != nil {
		return env.UsageError(env.BadReference(args[0], err), hintReference(args[0]))
	}
	member, values := args[1], f.values(args[2:])
	kwargs, err := f.keywords()
	if err != nil {
		return err
	}
	if f.attr && (len(values) > 1 || len(kwargs) > 0) {
		return env.UsageError(errors.New("an attribute takes one value at most"), env.SeeHelp(cmd))
	}
	ctx, cancel, err := e.Context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	target, err := f.target(ctx, e, ref)
	if err != nil {
		return err
	}
	calling := f.withDigits(ctx, values, kwargs)
	if len(kwargs) > 0 {
		values = append(values, kwargs)
	}
	members := &members{known: &target, ask: func(ctx context.Context) (failover.Group, error) { return f.target(ctx, e, ref) }}
	var receipt failover.Receipt
	err = f.call(failover.WithReceipt(calling, &receipt), cmd.OutOrStdout(), e, ref, target.Name, members, member, values)
	if f.receipt {
		io.WriteString(cmd.ErrOrStderr(), escape.String(receipt.String())+"\n")
	}
	if errors.Is(err, python.AttributeError) {
		if d, failed := describeGroup(ctx, e, ref, target, f); failed == nil && !d.has(member, f.attr) {
			return env.Fail(env.ExitFailed, fmt.Errorf("%s has no %s %s", target.Name, map[bool]string{false: "method", true: "attribute"}[f.attr], member), d.unknownMember(member, f.attr))
		}
	}
	err = f.explain(cmd.ErrOrStderr(), target.Name, member, err)
	end, _ := ctx.Deadline()
	isOutOfTime := !time.Now().Before(end) // the method's own timeout may be shorter
	if isOutOfTime && errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w after %v (--timeout)", err, e.Timeout)
	}
	return err
}

// withDigits returns a context that sends the exact digits of the call's numbers, for parameters of
// type Decimal.
func (f *callFlags) withDigits(ctx context.Context, args []any, kwargs python.Kwargs) context.Context {
	if f.attr {
		args = append([]any{nil}, args...) // the name of the attribute travels as the first argument
	}
	if digits := jsonext.Digits(args, kwargs); digits != nil {
		return core.WithAnnotation(ctx, jsonext.DigitsAnnotation, digits)
	}
	return ctx
}

// hintReference suggests the URI that s may have meant.
func hintReference(s string) string {
	if !strings.Contains(s, ":") && s != "" {
		return fmt.Sprintf("did you mean PYRONAME:%s?", s)
	}
	return "give a URI such as PYRONAME:bank or PYRO:bank@host:port"
}

// target resolves ref before the call, to tell an unknown name from an unreachable member.
func (f *callFlags) target(ctx context.Context, e *env.Env, ref python.Reference) (failover.Group, error) {
	if ref.Protocol == "PYRO" {
		return failover.Static(ref.URIs()...).Group(ctx, ref.Object)
	}
	nodes := nodesOf(e, ref)
	client, err := e.ClientOf(nodes)
	if err != nil {
		return failover.Group{}, err
	}
	defer client.Close()
	if ref.Protocol == "PYRONAME" {
		var group failover.Group
		err := namerules.AwaitName(ctx, func() (err error) {
			group, err = client.Group(ctx, ref.Object)
			return err
		})
		return group, e.LookupError(err, nodes)
	}
	uri, err := client.Resolve(ctx, python.URI{Protocol: ref.Protocol, Object: ref.Object})
	if err != nil {
		return failover.Group{}, e.LookupError(err, nodes)
	}
	return failover.Static(uri).Group(ctx, ref.Object)
}

// nodesOf returns the nodes at which ref is looked up.
func nodesOf(e *env.Env, ref python.Reference) []string {
	if len(ref.Locations) > 0 {
		return ref.Locations
	}
	return e.Nodes
}

// members is the resolver for one call.  It first returns the group that was already looked up.  The
// proxy asks again when no member answered, since another one may have taken over.
type members struct {
	known *failover.Group // nil once Group has returned it
	ask   func(context.Context) (failover.Group, error)
}

// Group implements failover.Resolver.  It needs no lock, because the proxy never calls it
// concurrently.
func (m *members) Group(ctx context.Context, _ string) (failover.Group, error) {
	if known := m.known; known != nil {
		m.known = nil
		return *known, nil
	}
	return m.ask(ctx)
}

func (f *callFlags) call(ctx context.Context, out io.Writer, e *env.Env, ref python.Reference, target string, members failover.Resolver, member string, args []any) error {
	proxy, err := f.proxy(e, ref)
	if err != nil {
		return err
	}
	opts := failover.Options{Proxy: proxy, Intercept: e.Traces.Group()}
	if opts.Pick, err = failover.NewPicker(f.pick); err != nil {
		return err
	}
	if f.idempotent {
		opts.Contracts = map[string]expose.Contract{member: expose.Idempotent}
	}
	p := failover.New(target, members, opts)
	defer p.Close()
	var result any
	switch {
	case f.oneway:
		return cmp.Or(p.CallOneway(ctx, member, args...), p.Close())
	case !f.attr:
		err = p.Call(ctx, member, &result, args...)
	case len(args) == 1:
		return p.SetAttr(ctx, member, args[0])
	default:
		err = p.Attr(ctx, member, &result)
	}
	if err != nil {
		return err
	}
	return e.PrintResult(ctx, out, result)
}

// proxy returns the options for connections to the object's servers.  Those of the name server are the nodes, since
// nobody can register its name, so they get the same credentials as for the lookup.
func (f *callFlags) proxy(e *env.Env, ref python.Reference) (core.ProxyOptions, error) {
	if ref.Protocol == "PYRONAME" && ref.Object == naming.ObjectID && f.handshakeFile == "" {
		proxy, err := e.SecurityFor(nodesOf(e, ref)).ProxyOptions()
		proxy.Serializer = f.serializer
		return proxy, err
	}
	proxy, err := e.ObjectProxy()
	if err != nil {
		return proxy, err
	}
	proxy.Serializer = f.serializer
	proxy.Handshake, err = f.handshake()
	return proxy, err
}

// handshake returns the handshake for the object's servers.  They never get the secret of
// --secret-file.
func (f *callFlags) handshake() (any, error) {
	if f.handshakeFile == "" {
		return nil, nil
	}
	lines, err := env.SecretLines("--handshake-file", f.handshakeFile)
	if err != nil {
		return nil, err
	}
	var all strings.Builder
	for _, line := range lines {
		all.WriteString(line.Text + "\n")
	}
	first := lines[0]
	for _, text := range []string{first.Text, all.String()} {
		if dict, ok := env.JSONValue(text).(map[string]any); ok {
			return dict, nil
		}
	}
	if objectStart.MatchString(first.Text) {
		return nil, env.UsageError(fmt.Errorf("--handshake-file %s: line %d begins an object that is not valid JSON", f.handshakeFile, first.Number),
			"use double quotes, and no comma before the closing brace")
	}
	if strings.HasPrefix(first.Text, "// ") || strings.HasPrefix(first.Text, "```") {
		return nil, env.UsageError(fmt.Errorf("--handshake-file %s: line %d is a comment or a Markdown fence, but would be sent as the secret", f.handshakeFile, first.Number),
			"remove it, or begin it with #")
	}
	return first.Text, nil // a secret stays a string even if it has only digits
}

// objectStart tells an attempt at a JSON object from a random secret that begins with a brace.
var objectStart = regexp.MustCompile(`^\{\s*(?:$|["'][\w-]+["']\s*:)`)

// explain reports what is known about a failed call.  An exception of the method always exits with 1:
// the other exit codes are for the name server's own exceptions, and the ACL's.
func (f *callFlags) explain(stderr io.Writer, target, member string, err error) error {
	raised, ok := errors.AsType[*python.Exception](err)
	if ok && f.traceback {
		for _, line := range raised.Traceback {
			fmt.Fprint(stderr, line)
		}
	}
	switch {
	case err == nil:
		return nil
	case ok && errcode.IsCallDenied(raised, target, member):
		return env.Fail(env.ExitRefused, raised, `see "pyro-cluster acl explain"`)
	case !env.IsUnanswered(err) && ok:
		return env.Fail(env.ExitFailed, raised, "")
	case !env.IsUnanswered(err):
		return err
	case core.OutcomeOf(err) == core.CallNotExecuted && errcode.Of(err) == errcode.Unavailable:
		return env.Fail(env.ExitUnreachable, fmt.Errorf("%s of %s did not run: %w", member, target, env.RootCause(err)), "fix that cause, and call again")
	case core.OutcomeOf(err) == core.CallNotExecuted:
		code, hint := env.ClassifyUnreachable(env.RootCause(err), "--handshake-file", env.HintServers)
		return env.Fail(code, fmt.Errorf("%s of %s did not run: %w", member, target, env.RootCause(err)), hint)
	}
	return env.Fail(env.ExitFailed, fmt.Errorf("%s of %s may have run: %w", member, target, env.RootCause(err)), "find out before calling again")
}

// values turns arguments of the command line into arguments of the call.
func (f *callFlags) values(args []string) []any {
	values := make([]any, len(args))
	for i, a := range args {
		values[i] = f.value(a)
	}
	return values
}

func (f *callFlags) value(arg string) any {
	if f.allText {
		return arg
	}
	return env.ParseJSON(arg, numberWithDigits)
}

// numberWithDigits is env.ExactNumber, but returns a [jsonext.Number] for a float that Python would write
// with other digits.
func numberWithDigits(n json.Number) (any, bool) {
	value, ok := env.ExactNumber(n)
	if _, isFloat := value.(float64); !ok || !isFloat {
		return value, ok
	}
	value, err := jsonext.ParseJSON([]byte(n))
	return value, err == nil
}

func (f *callFlags) keywords() (python.Kwargs, error) {
	kwargs := make(python.Kwargs, len(f.kwargs))
	for _, kw := range f.kwargs {
		name, value, ok := strings.Cut(kw, "=")
		if !ok || name == "" {
			return nil, env.UsageError(fmt.Errorf("--kw %q", kw), "write it as name=value")
		}
		if _, twice := kwargs[name]; twice {
			return nil, env.UsageError(fmt.Errorf("--kw %s is given twice", name), "give each keyword once")
		}
		kwargs[name] = f.value(value)
	}
	return kwargs, nil
}
