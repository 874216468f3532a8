package main

import (
	"errors"
	"math/big"
	"reflect"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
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
	if r.code != env.ExitOK || r.stdout != "open\n" {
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
	if r.code == env.ExitOK || !strings.Contains(r.stderr, "after 1s (--timeout)") {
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
	if r.code != env.ExitUnreachable || !isExplained || strings.Contains(r.stderr, env.HintServers) {
		t.Errorf("got %+v, want the reason, and no advice about servers that are down", r)
	}
}
