package main

import (
	"context"
	"errors"
	"io"
	"iter"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestArguments(t *testing.T) {
	t.Parallel()
	huge, _ := new(big.Int).SetString("123456789012345678901234567890", 10)
	cases := []struct {
		arg  string
		want any
	}{
		{"Irmen", "Irmen"},
		{"", ""},
		{" ", " "},
		{"5", int64(5)},
		{"-5", int64(-5)},
		{"05", "05"},
		{"5 6", "5 6"},
		{"5.0", 5.0},
		{"1e3", jsonext.Number("1e3")},
		{"[1.10]", []any{jsonext.Number("1.10")}},
		{"1e999", "1e999"},
		{"[1e999]", "[1e999]"},
		{"123456789012345678901234567890", huge},
		{"true", true},
		{"True", "True"},
		{"null", nil},
		{`"5"`, "5"},
		{`"5`, `"5`},
		{`[1, "a", [2.5]]`, []any{int64(1), "a", []any{2.5}}},
		{`{"a": {"b": 1}}`, map[string]any{"a": map[string]any{"b": int64(1)}}},
		{"{a}", "{a}"},
		{strings.Repeat("[", 10001), strings.Repeat("[", 10001)},
	}
	for _, c := range cases {
		if got := (&callFlags{}).value(c.arg); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%.40q: got %#v, want %#v", c.arg, got, c.want)
		}
		if got := (&callFlags{allText: true}).value(c.arg); got != c.arg {
			t.Errorf("%.40q as text: got %#v", c.arg, got)
		}
	}
}

func TestPrintResult(t *testing.T) {
	t.Parallel()
	uri := python.URI{Protocol: "PYRO", Object: "x", Host: "h", Port: 1}
	cases := []struct {
		name   string
		value  any
		text   string
		asJSON string // empty if the same
	}{
		{"text", "a <b>\nc", "a <b>\nc", `"a <b>\nc"`},
		{"none", nil, "null", ""},
		{"bool", true, "true", ""},
		{"int", int64(-3), "-3", ""},
		{"big int", new(big.Int).Lsh(big.NewInt(1), 80), "1208925819614629174706176", ""},
		{"float", 2.5, "2.5", ""},
		{"not a number", math.NaN(), `"NaN"`, ""},
		{"infinite", math.Inf(-1), `"-Inf"`, ""},
		{"complex", complex(1, 2), `"(1+2i)"`, ""},
		{"bytes", []byte{0, 255}, `"AP8="`, ""},
		{"tuple", python.Tuple{int64(1), "a"}, "[\n  1,\n  \"a\"\n]", ""},
		{"empty set", python.Set{}, "[]", ""},
		{"list of bytes", []any{[]byte("a")}, "[\n  \"YQ==\"\n]", ""},
		{"dict", python.Dict{{Key: int64(1), Value: python.Tuple{}}}, "{\n  \"1\": []\n}", ""},
		{"map", map[string]any{"a": math.Inf(1)}, "{\n  \"a\": \"+Inf\"\n}", ""},
		{"class", python.ClassDict{Class: "C", Attrs: map[string]any{"x": nil}}, "{\n  \"__class__\": \"C\",\n  \"x\": null\n}", ""},
		{"date", python.Date{Year: 2001, Month: time.May, Day: 3}, `"2001-05-03"`, ""},
		{"time", time.Date(2001, 5, 3, 4, 5, 6, 7000, time.UTC), `"2001-05-03T04:05:06.000007Z"`, ""},
		{"uri", uri, `"PYRO:x@h:1"`, ""},
		{"proxy", python.ProxyState{URI: uri}, `"PYRO:x@h:1"`, ""},
		{"exception", python.ValueError.New("no"), "{\n  \"__class__\": \"builtins.ValueError\",\n  \"args\": [\n    \"no\"\n  ]\n}", ""},
	}
	for _, c := range cases {
		for output, want := range map[string]string{"table": c.text, "json": c.asJSON} {
			if want == "" {
				want = c.text
			}
			var got strings.Builder
			err := (&globals{output: output}).printResult(t.Context(), &got, c.value)
			if err != nil || got.String() != want+"\n" {
				t.Errorf("%s as %s: got %q, %v, want %q", c.name, output, got.String(), err, want+"\n")
			}
		}
	}
}

// fakeStream yields items and then an error, if there is one.
type fakeStream struct {
	items []any
	err   error
}

func (s fakeStream) All(context.Context) iter.Seq2[any, error] {
	return func(yield func(any, error) bool) {
		for _, item := range s.items {
			if !yield(item, nil) {
				return
			}
		}
		if s.err != nil {
			yield(nil, s.err)
		}
	}
}

var _ stream = (*core.Stream)(nil)

func TestPrintStream(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	for output, want := range map[string]string{"table": "a\n[\n  1\n]\n", "json": "\"a\"\n[\n  1\n]\n"} {
		for _, err := range []error{nil, broken} {
			var out strings.Builder
			got := (&globals{output: output}).printResult(t.Context(), &out, fakeStream{[]any{"a", []any{1}}, err})
			if got != err || out.String() != want {
				t.Errorf("%s: got %q, %v, want %q, %v", output, out.String(), got, want, err)
			}
		}
	}
}

func TestTableCells(t *testing.T) {
	t.Parallel()
	var got strings.Builder
	g := &globals{output: "table"}
	err := g.print(&got, nil, func(w io.Writer) {
		row(w, "NAME", "TAGS")
		row(w, "a\tb\nc\x1b[2J", "")
		row(w, "é", 1)
	})
	want := "NAME       TAGS\na\ufffdb\ufffdc\ufffd[2J  -\né          1\n"
	if err != nil || got.String() != want {
		t.Errorf("got %q, %v, want %q", got.String(), err, want)
	}
}

// desks is a name server that knows one group.  Its member that worked is gone, which the name
// server notices after the first question.
type desks struct {
	asked      atomic.Int32
	gone, next string
}

func (d *desks) Members(name string) map[string]any {
	uri := d.next
	if d.asked.Add(1) == 1 {
		uri = d.gone
	}
	return map[string]any{"name": name, "version": 1, "members": []any{map[string]any{"id": uri, "uri": uri, "alive": true}}}
}

type desk struct{}

func (desk) Open() string { return "open" }

// A member that takes over while the command tries gets the call.
func TestCallFindsTheNextMember(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("localhost:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, d)
	uri, err := d.Register("desk", desk{}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	names := &desks{gone: "PYRO:desk@" + join("localhost", testport.Reserve(t)), next: uri.String()}
	if _, err = d.Register(naming.ObjectID, names, expose.Options{}); err != nil {
		t.Fatal(err)
	}
	_, address := uri.Address()
	r := cli(t, "call", "PYRONAME:desk@"+address, "open", "--explain")
	if r.code != exitOK || r.stdout != "open\n" {
		t.Errorf("got exit %d, %q, want open", r.code, r.stdout)
	}
	gone, next := regexp.QuoteMeta(names.gone[len("PYRO:desk@"):]), regexp.QuoteMeta(address)
	if want := `(?s)^open of desk: ok in .* after \S+: ` + gone + `, not executed in .*refused.* after \S+: ` + next + `, ok in `; !regexp.MustCompile(want).MatchString(r.stderr) {
		t.Errorf("the explanation is\n%swant %s", r.stderr, want)
	}
}

// closedDesk answers nobody until its channel is closed.
type closedDesk struct{ opens <-chan struct{} }

func (d closedDesk) Wait() { <-d.opens }

func TestSlowCallNamesTimeout(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("localhost:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, d)
	uri, err := d.Register("desk", closedDesk{t.Context().Done()}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	r := cli(t, "call", uri.String(), "wait", "--timeout", "1s")
	if r.code == exitOK || !strings.Contains(r.stderr, "after 1s (--timeout)") {
		t.Errorf("got %+v, want an error that names the timeout", r)
	}
}

type unavailableDesk struct{}

func (unavailableDesk) Open() error { return core.Unavailable(errors.New("no database")) }

func TestCallNamesTheReasonOfAnUnavailableMember(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("localhost:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	serveUntilEnd(t, d)
	uri, err := d.Register("desk", unavailableDesk{}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	r := cli(t, "call", uri.String(), "open")
	isExplained := strings.Contains(r.stderr, "did not run: the member is unavailable: no database")
	if r.code != exitUnreachable || !isExplained || strings.Contains(r.stderr, hintServers) {
		t.Errorf("got %+v, want the reason, and no advice about servers that are down", r)
	}
}
