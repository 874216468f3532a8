package gen

import (
	"errors"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/examples/calculator"
)

func TestGeneratedServantRefusesNone(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	// A call that reaches the implementation panics, which is no TypeError.
	uri, err := d.Register("calculator", calculator.CalculatorServant(nil), expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	go d.Serve(t.Context())
	for _, serializer := range []string{"msgpack", "serpent"} {
		p := core.NewProxy(uri, core.ProxyOptions{Serializer: serializer})
		defer p.Close()
		for _, method := range []string{"add", "divide"} {
			if err := p.Call(t.Context(), method, nil, 1, nil); !errors.Is(err, python.TypeError) {
				t.Errorf("%s, %s: got %v, want a TypeError", serializer, method, err)
			}
		}
	}
}
