package main

import (
	"context"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// turnsRed is text that a terminal would obey.
const turnsRed = "\x1b[31m\u009b31m"

type noCalls struct{}

func (noCalls) Forward(context.Context, *core.Forwarded) error {
	return python.AttributeError.New("no calls")
}
func (noCalls) Close() error { return nil }

// serveControls serves an object with control characters in its id, a result and an exception.  Any
// other id has them in the name of a method, as an object in Python may.
func serveControls(t *testing.T) python.URI {
	t.Helper()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{Forward: func(_ context.Context, v *core.Visitor) (core.Forwarder, error) {
		v.Describe(core.Metadata{Methods: []string{"name" + turnsRed}})
		return noCalls{}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, d)
	text := func(context.Context, []any) (any, error) { return turnsRed, nil }
	uri, err := d.Register("id"+turnsRed, &expose.Servant{Class: "Text", Methods: []expose.Method{
		{Name: "text", Func: text},
		{Name: "fail", Func: func(context.Context, []any) (any, error) { return nil, python.ValueError.New("%s", turnsRed) }},
	}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return uri
}

func TestControlsAreEscaped(t *testing.T) {
	t.Parallel()
	node := start(t, oneNode(t.TempDir())...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	ns := join(uri.Host, uri.Port)
	object := serveControls(t)
	must(t, "ns", "register", "x", object.String(), "--ns", ns)
	object.Object = "other"
	for _, args := range [][]string{
		{"ns", "lookup", "x"}, {"ns", "lookup", "x", "-o", "json"}, {"ns", "lookup", turnsRed}, {"describe", "PYRONAME:x"},
		{"describe", object.String()}, {"contract", "show", object.String()}, {"call", "PYRONAME:x", "fail"}, {"call", "PYRONAME:x", "text", "-o", "json"},
	} {
		r := cli(t, append(args, "--ns", ns)...)
		if out := r.stdout + r.stderr; strings.ContainsAny(out, "\x1b\u009b") || !strings.Contains(out, "[31m") {
			t.Errorf("%q: got %q, want the text with its control characters escaped", args, out)
		}
	}
	must(t, "ns", "register", "x"+turnsRed, object.String(), "--ns", ns)
	if got := must(t, "__complete", "ns", "lookup", "--ns", ns, "x"); strings.Contains(got, "\x1b") {
		t.Errorf("completion offers %q", got)
	}
	if got := must(t, "call", "PYRONAME:x", "text", "--ns", ns); got != turnsRed {
		t.Errorf("a result for a pipe: got %q, want it unchanged", got)
	}
}

func TestLineBreaksAreEscaped(t *testing.T) {
	t.Parallel()
	node := start(t, oneNode(t.TempDir())...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	ns := join(uri.Host, uri.Port)
	object := serveControls(t).String()
	const name, group, member = "name\nforged", "group\r\nforged", "member\nforged"
	for _, args := range [][]string{
		{"ns", "register", name, object},
		{"ns", "list"},
		{"call", object, "text\nforged", "--explain"},
		{"ns", "join", group, object, "--member", member},
		{"ns", "join", group, object, "--member", "other"},
		{"ns", "drain", group, member},
		{"ns", "leave", group, member},
	} {
		r := cli(t, append(args, "--ns", ns)...)
		isForged := strings.Contains("\n"+r.stdout+"\n"+r.stderr, "\nforged")
		if isForged || r.code == env.ExitUsage {
			t.Errorf("%q: got %q and %q, want no line that begins within a name", args, r.stdout, r.stderr)
		}
	}
}

func TestConfigShowHidesCredentials(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		"localhost:4318":                     "localhost:4318",
		"https://joe:hunter2@host/v1/traces": "https://joe:xxxxx@host/v1/traces",
		"joe:hunter2@host:4318":              "joe:xxxxx@host:4318",
		"https://joe:a/b@%hunter2@host":      "https://joe:xxxxx@host",
		"https://hunter2@host":               "https://xxxxx@host",
		"https://host?key=hunter2":           "https://host?xxxxx",
	} {
		for _, format := range []string{"table", "json"} {
			if got := must(t, "config", "show", "ns", "list", "--otlp", value, "-o", format); strings.Contains(got, "hunter2") || !strings.Contains(got, want) {
				t.Errorf("%s: want %s in\n%s", value, want, got)
			}
		}
	}
	for _, value := range []string{"https://joe:hunter2%@host", "joe:hunter2@host:4318:1"} {
		if r := cli(t, "ns", "list", "--otlp", value); r.code != env.ExitUsage || strings.Contains(r.stderr, "hunter2") {
			t.Errorf("%s: exit %d, %q; want a usage error without the password", value, r.code, r.stderr)
		}
	}
}
