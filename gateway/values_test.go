package gateway

import (
	"context"
	"fmt"
	"iter"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

type stats struct{}

var nonFinite = []any{math.NaN(), []any{math.Inf(1), math.Inf(-1)}, `a \" NaN \`}

func (stats) List() []any                  { return nonFinite }
func (stats) Items() iter.Seq[any]         { return slices.Values(nonFinite) }
func (stats) Fail() error                  { return &python.Exception{Class: python.ValueError, Args: nonFinite} }
func (stats) Echo(f float64) float64       { return f }
func (stats) Note(s string, n *int) string { return fmt.Sprintf("%q", s) }

func (w *testbed) serve(t *testing.T, name string, obj any, opts expose.Options) {
	t.Helper()
	uri, err := w.daemon.Register(name, obj, opts)
	if err != nil {
		t.Fatal(err)
	}
	w.set("http."+name, uri)
}

func TestNonFiniteNumbersAreStrings(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	w.serve(t, "stats", stats{}, expose.Options{})
	const list = `["NaN", ["Infinity", "-Infinity"], "a \\\" NaN \\"]`
	for format, want := range map[string]string{
		"json":   list,
		"text":   list,
		"ndjson": "\"NaN\"\n[\"Infinity\", \"-Infinity\"]\n",
		"events": "data: \"NaN\"\n\nid: 2\ndata: [\"Infinity\", \"-Infinity\"]\n",
		"csv":    "NaN\r\nInfinity,-Infinity\r\n",
	} {
		for _, method := range []string{"list", "items"} {
			if _, got := w.get(t, "http.stats/"+method+"?$format="+format); !strings.Contains(got, want) {
				t.Errorf("%s as %s: got %s, want %s", method, format, got, want)
			}
		}
	}
	if _, got := w.get(t, "http.stats/fail"); !strings.Contains(got, list) {
		t.Errorf("an exception: got %s, want %s", got, list)
	}
	for _, word := range []string{`"NaN"`, `"Infinity"`, `"-Infinity"`} {
		if _, got := w.ask(t, http.MethodPost, "http.stats/echo", `{"args": [`+word+`]}`); got != word {
			t.Errorf("as an argument: got %s, want %s", got, word)
		}
	}
	if _, got := w.ask(t, http.MethodPost, "http.stats/echo", `{"args": [null]}`); !strings.Contains(got, "TypeError") {
		t.Errorf("null: got %s, want a TypeError", got)
	}
}

func TestEmptyValueReachesOnlyAString(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	w.serve(t, "stats", stats{}, expose.Options{Params: map[string][]string{"note": {"s", "n"}}})
	for query, want := range map[string]string{
		"s=&n=1":                   `""`,
		"s=&s=a&s=&n=1&other=":     `"a"`,
		`s=&n=1&$args=["a"]`:       `"a"`,
		`s=&n=1&$kwargs={"s":"a"}`: `"a"`,
		"s=a&n=":                   "missing 1 required positional argument: 'n'",
	} {
		if _, got := w.get(t, "http.stats/note?$format=text&$timeout=&"+query); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
	if status, got := w.get(t, "http.shop/open?x="); status != http.StatusOK {
		t.Errorf("an attribute: got %d %s", status, got)
	}
}

func TestEmptyValuesAreNamedInAnAnnotation(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	calls := make(chan string, 1)
	w.serve(t, "python", &expose.Servant{Methods: []expose.Method{{
		Name: "note", Kwargs: true, Signature: "not published",
		Func: func(ctx context.Context, args []any) (any, error) {
			annotations := core.CallInfoFrom(ctx).Annotations
			calls <- fmt.Sprintf("%v %s %s", args[0], annotations["PCTX"], annotations["PCEM"])
			return nil, nil
		},
	}}}, expose.Options{})
	for _, c := range []struct{ query, form, want string }{
		{"a=1", "", `map[a:1] ["a"] `},
		{"b=&a=&a=&$key=&=", "", `map[]  ["a", "b"]`},
		{`a=&b=1&c=&$kwargs={"c":2}`, "a=1&b=&d=", `map[a:1 b:1 c:2] ["a", "b"] ["d"]`},
	} {
		for _, options := range []string{"", "oneway"} {
			status, body := w.ask(t, http.MethodPost, "http.python/note?"+c.query, c.form, "Content-Type", formMedia, "X-Pyro-Options", options)
			if status != http.StatusOK {
				t.Fatalf("%s: got %d %s", c.query, status, body)
			}
			if got := <-calls; got != c.want {
				t.Errorf("%s %s: got %s, want %s", c.query, options, got, c.want)
			}
		}
	}
}
