package server

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/metrics"
)

type raisingForwarder struct{}

func (raisingForwarder) Close() error { return nil }
func (raisingForwarder) Forward(context.Context, *core.Forwarded) error {
	return python.ValueError.New("sold out")
}

// The calls of a described object, as a replicated one is, count under its name, which strangers do not see.
func TestDescribedCallsAreCountedByName(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	served, err := metrics.NewServer(registry, metrics.Options{})
	if err != nil {
		t.Fatal(err)
	}
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{Observer: served, Forward: func(_ context.Context, v *core.Visitor) (core.Forwarder, error) {
		v.Describe(core.Metadata{Methods: []string{"price"}})
		return raisingForwarder{}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	go d.Serve(t.Context())
	p := core.NewProxy(d.URI("shop"), core.ProxyOptions{})
	defer p.Close()
	for _, method := range []string{"price", "typo"} {
		if err := p.Call(t.Context(), method, nil); err == nil {
			t.Fatalf("%s: got no error", method)
		}
	}
	served.Method("Pyro.NameServer", "lookup").ObserveCall(core.Observation{})
	for named, g := range map[bool]prometheus.Gatherer{true: registry, false: withPseudonyms(registry)} {
		families, err := g.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]bool{"shop": named, "price": named, "typo": false, "lookup": true} {
			if got := strings.Contains(fmt.Sprint(families), name); got != want {
				t.Errorf("with names %v: %s is shown: got %v, want %v", named, name, got, want)
			}
		}
	}
}
