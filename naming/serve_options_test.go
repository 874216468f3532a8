package naming

import (
	"context"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

type doorbell struct{}

func (doorbell) Ring(times int) {}

func TestServeAppliesOptionsWhereTheMethodIs(t *testing.T) {
	t.Parallel()
	n := startNode(t, newFakeStore())
	objects := map[string]any{"greeter": &greeting{}, "bell": doorbell{}}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	got := map[string]core.Metadata{}
	opts := ServeOptions{
		Address: "127.0.0.1:0", Nodes: []string{n.address}, Group: &JoinOptions{},
		Object: expose.Options{
			Contracts: map[string]expose.Contract{"greet": expose.ReadOnly}, Docs: map[string]string{"greet": "Greets."},
			Oneway: []string{"ring"}, Params: map[string][]string{"ring": {"times"}},
		},
		Ready: func(uris map[string]python.URI) {
			defer stop()
			for name, uri := range uris {
				p := core.NewProxy(uri, core.ProxyOptions{})
				defer p.Close()
				var err error
				if got[name], err = p.Metadata(ctx); err != nil {
					t.Error(err)
				}
			}
		},
	}
	if err := Serve(ctx, objects, opts); err != nil {
		t.Fatal(err)
	}
	if got["greeter"].Contracts["greet"] != expose.ReadOnly || len(got["greeter"].Oneway) != 0 || len(got["bell"].Oneway) != 1 {
		t.Errorf("got %+v, want a read-only greet and a one-way ring", got)
	}

	opts.Object.Contracts["gret"] = expose.ReadOnly
	if err := Serve(t.Context(), objects, opts); err == nil || !strings.Contains(err.Error(), `"gret", which none of the objects has`) {
		t.Errorf("a misspelt method: got %v", err)
	}
}
