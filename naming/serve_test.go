package naming

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// greeting is an object.
type greeting struct{ Text string }

func (g *greeting) Greet() string { return g.Text }

func TestServe(t *testing.T) {
	t.Parallel()
	n := startNode(t, newFakeStore())
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ready := make(chan map[string]python.URI, 1)
	served := make(chan error, 1)
	go func() {
		served <- Serve(ctx, map[string]any{"a": &greeting{"hello"}, "b": &greeting{"goodbye"}}, ServeOptions{
			Address: "127.0.0.1:0", Nodes: []string{n.address}, Ready: func(uris map[string]python.URI) { ready <- uris },
		})
	}()
	var uris map[string]python.URI
	select {
	case uris = <-ready:
	case err := <-served:
		t.Fatal(err)
	}
	c := newClient(t, ClientOptions{}, n.address)
	for name, want := range map[string]string{"a": "hello", "b": "goodbye"} {
		e, err := c.Lookup(t.Context(), name)
		if err != nil || e.URI != uris[name] || e.URI.Object != name {
			t.Fatalf("%s: got %v, %v, want %s", name, e, err, uris[name])
		}
		p := core.NewProxy(e.URI, core.ProxyOptions{})
		var got string
		if err := p.Call(t.Context(), "greet", &got); err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, want)
		}
		p.Close()
	}
	stop()
	if err := <-served; err != nil {
		t.Errorf("after the end of its context: got %v, want nil", err)
	}

	for name, tc := range map[string]struct {
		objects map[string]any
		opts    ServeOptions
	}{
		"no object":      {map[string]any{"a": nil}, ServeOptions{Nodes: []string{n.address}}},
		"no address":     {nil, ServeOptions{Address: "nowhere:x"}},
		"no name server": {map[string]any{"a": &greeting{}}, ServeOptions{Nodes: []string{testport.Address(t)}, Client: ClientOptions{Timeout: 100 * time.Millisecond}}},
	} {
		if err := Serve(t.Context(), tc.objects, tc.opts); err == nil || errors.Is(err, context.Canceled) {
			t.Errorf("%s: got %v, want an error", name, err)
		}
	}
}

// TestServeGroup: two programs serve one name, and one that stops is a member no more.
func TestServeGroup(t *testing.T) {
	t.Parallel()
	n := startNode(t, newFakeStore())
	c := newClient(t, ClientOptions{}, n.address)
	serve := func(zone string) (stop func() error) {
		ctx, cancel := context.WithCancel(t.Context())
		ready, served := make(chan map[string]python.URI, 1), make(chan error, 1)
		go func() {
			served <- Serve(ctx, map[string]any{"greeters": &greeting{zone}}, ServeOptions{
				Address: "127.0.0.1:0", Nodes: []string{n.address}, Group: &JoinOptions{Zone: zone},
				Ready: func(uris map[string]python.URI) { ready <- uris },
			})
		}()
		select {
		case <-ready:
		case err := <-served:
			t.Fatal(err)
		}
		return func() error { cancel(); return <-served }
	}
	zones := func() (zones []string) {
		g, err := c.Group(t.Context(), "greeters")
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range g.Members {
			zones = append(zones, m.Zone)
		}
		slices.Sort(zones)
		return zones
	}
	stopA, stopB := serve("a"), serve("b")
	if got := zones(); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("both serve: got members of %q", got)
	}
	if err := stopA(); err != nil {
		t.Errorf("stop: %v", err)
	}
	if got := zones(); !slices.Equal(got, []string{"b"}) {
		t.Errorf("one has stopped: got members of %q", got)
	}
	if err := stopB(); err != nil {
		t.Errorf("stop: %v", err)
	}
}
