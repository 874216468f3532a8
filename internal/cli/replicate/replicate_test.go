package replicate

import (
	"bytes"
	"context"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func exitCode(err error) int {
	code, _ := env.Classify(err)
	return code
}

// run runs the command with a node that answers every question with the same status.
func run(t *testing.T, status string, args ...string) (out string, asked [][]any, err error) {
	t.Helper()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan struct{})
	go func() {
		defer close(served)
		d.Serve(context.Background())
	}()
	defer func() {
		d.Close()
		<-served
	}()
	answer := func(value any) func(context.Context, []any) (any, error) {
		return func(_ context.Context, args []any) (any, error) {
			asked = append(asked, args)
			return value, nil
		}
	}
	name := expose.Param{Name: "name"}
	if _, err := d.Register(conductor.ObjectID, &expose.Servant{Class: "Replicator", Methods: []expose.Method{
		{Name: "define", Params: []expose.Param{name, {Name: "definition"}}, Func: func(ctx context.Context, args []any) (any, error) {
			if end, ok := ctx.Deadline(); ok && time.Until(end) < conductor.BeginTimeout/2 {
				t.Errorf("the node has %v, want %v: members may be slow", time.Until(end), conductor.BeginTimeout)
			}
			return answer(status)(ctx, args)
		}},
		{Name: "status", Params: []expose.Param{name}, Func: func(ctx context.Context, args []any) (any, error) {
			if args[0] == "nothing" {
				return nil, python.NamingError.New("nothing is no replicated object")
			}
			if args[0] == "hidden" {
				return nil, python.PermissionError.New("joe may not look up hidden")
			}
			return answer(status)(ctx, args)
		}},
		{Name: "rewrite", Params: []expose.Param{name}, Func: func(ctx context.Context, args []any) (any, error) {
			if args[0] == "nothing" {
				return nil, python.NamingError.New("nothing is no replicated object")
			}
			return answer(map[string]any{"entries": 30, "left": 20 - 10*len(asked)})(ctx, args)
		}},
		{Name: "list", Func: answer([]string{"bank", "shop"})},
		{Name: "end", Params: []expose.Param{name}, Func: answer(false)},
	}}, expose.Options{}); err != nil {
		t.Fatal(err)
	}
	// Like a node of 0.10, it knows no Go objects.
	if _, err := d.Register(naming.AdminID, &expose.Servant{Class: "Cluster", Methods: []expose.Method{{Name: "health", Func: answer(nil)}}}, expose.Options{}); err != nil {
		t.Fatal(err)
	}
	uri := d.URI(conductor.ObjectID)
	_, address := uri.Address()
	cmd := Command(&env.Env{Nodes: []string{address}, Timeout: time.Minute})
	var b bytes.Buffer
	cmd.SetOut(&b)
	cmd.SetErr(io.Discard)
	cmd.SetArgs(args)
	err = cmd.ExecuteContext(t.Context())
	return b.String(), asked, err
}

var columnGap = regexp.MustCompile(`  +`)

func TestReplicate(t *testing.T) {
	t.Parallel()
	const status = `{"members": [{"uri": "PYRO:bank@h1:7000", "in_step": true}, {"uri": "PYRO:bank@h2:7000", "behind": 12, "trouble": "refused"}],
		"repaired": 2, "different": ["now"], "trouble": "no state"}`
	out, asked, err := run(t, status, "bank", "--state", "get_state,set_state", "--read", "balance", "PYRO:bank@h1:7000", "PYRO:bank@h2:7000")
	if err != nil || len(asked) != 2 {
		t.Fatalf("asked %q, %v", asked, err)
	}
	if want := `{"members":["PYRO:bank@h1:7000","PYRO:bank@h2:7000"],"get":"get_state","set":"set_state","read":["balance"]}`; asked[1][0] != "bank" || asked[1][1] != want {
		t.Errorf("asked for %q\nwant %q", asked[1], want)
	}
	for _, want := range []string{"PYRO:bank@h1:7000\tin sync\t", "PYRO:bank@h2:7000\tout of sync\t", "\t12\trefused\n", "no state\n", "2 times\n", "differently: now\n"} {
		if !strings.Contains(columnGap.ReplaceAllString(out, "\t"), want) {
			t.Errorf("got %q\nwant %q in it", out, want)
		}
	}
}

func TestDefinition(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"nothing --state g,s PYRO:bank@h1:7000":                      `"mode":"primary"}`,
		"nothing --state g,s --mode active PYRO:bank@h1:7000":        `"mode":"active"}`,
		"hidden --state g,s --mode primary PYRO:bank@h1:7000":        `"mode":"primary"}`,
		"bank --state g,s PYRO:bank@h1:7000":                         `"read":null}`,
		"nothing --state g,s --group banks --from PYRO:bank@h1:7000": `"mode":"primary","group":"banks","from":"PYRO:bank@h1:7000","compare_group":true}`,
	} {
		_, asked, err := run(t, "{}", strings.Fields(args)...)
		if err != nil || !strings.HasSuffix(asked[len(asked)-1][1].(string), want) {
			t.Errorf("%s: asked %q, %v, want a definition that ends with %s", args, asked, err, want)
		}
	}
}

func TestErrors(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		args string
		want int
	}{
		{"bank", env.ExitUsage},
		{"bank PYRO:bank@h1:7000", env.ExitUsage},
		{"bank PYRO:bank@h1:7000 --state get_state", env.ExitUsage},
		{"hidden PYRO:bank@h1:7000 --state g,s", env.ExitRefused},
		{"end nothing", env.ExitNotFound},
		{"status nothing", env.ExitNotFound},
	} {
		if _, _, err := run(t, "", strings.Fields(tt.args)...); exitCode(err) != tt.want {
			t.Errorf("%s: got %v, want exit %d", tt.args, err, tt.want)
		}
	}
	if out, _, err := run(t, "", "list"); err != nil || out != "bank\nshop\n" {
		t.Errorf("list: got %q, %v", out, err)
	}
	if _, _, err := run(t, "no JSON", "status", "bank"); err == nil || errors.Is(err, python.PyroError) {
		t.Errorf("an answer of another version: got %v, want an error of this program", err)
	}
}
