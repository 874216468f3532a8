package env

import (
	"context"
	"errors"
	"io"
	"iter"
	"math"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TestRow has a name that anybody may have registered, and that would have a terminal do something.
func TestRow(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	Row(&b, "a\tb\n\x1b[31m", "c\u009b31m", "", "naïve")
	if got, want := b.String(), "a\uFFFDb\uFFFD\uFFFD[31m\tc\uFFFD31m\t-\tnaïve\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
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
		{"infinite", math.Inf(-1), `"-Infinity"`, ""},
		{"complex", complex(1, 2), `"(1+2i)"`, ""},
		{"bytes", []byte{0, 255}, `"AP8="`, ""},
		{"tuple", python.Tuple{int64(1), "a"}, "[\n  1,\n  \"a\"\n]", ""},
		{"empty set", python.Set{}, "[]", ""},
		{"list of bytes", []any{[]byte("a")}, "[\n  \"YQ==\"\n]", ""},
		{"dict", python.Dict{{Key: int64(1), Value: python.Tuple{}}}, "{\n  \"1\": []\n}", ""},
		{"map", map[string]any{"a": math.Inf(1)}, "{\n  \"a\": \"Infinity\"\n}", ""},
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
			err := (&Env{Output: output}).PrintResult(t.Context(), &got, c.value)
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
			got := (&Env{Output: output}).PrintResult(t.Context(), &out, fakeStream{[]any{"a", []any{1}}, err})
			if got != err || out.String() != want {
				t.Errorf("%s: got %q, %v, want %q, %v", output, out.String(), got, want, err)
			}
		}
	}
}

func TestTableCells(t *testing.T) {
	t.Parallel()
	var got strings.Builder
	e := &Env{Output: "table"}
	err := e.Print(&got, nil, func(w io.Writer) {
		Row(w, "NAME", "TAGS")
		Row(w, "a\tb\nc\x1b[2J", "")
		Row(w, "é", 1)
	})
	want := "NAME       TAGS\na\ufffdb\ufffdc\ufffd[2J  -\né          1\n"
	if err != nil || got.String() != want {
		t.Errorf("got %q, %v, want %q", got.String(), err, want)
	}
}
