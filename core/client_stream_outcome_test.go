package core_test

import (
	"iter"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

type receipts struct{}

func (receipts) All() iter.Seq[int] { return slices.Values([]int{1, 2, 3}) }

func TestLoopOverBrokenStreamDoesNotSayThatNothingRan(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	uri, err := d.Register("receipts", receipts{}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	go d.Serve(t.Context())
	p := core.NewProxy(uri, core.ProxyOptions{})
	defer p.Close()
	all := func() *core.Invocation { return core.NewInvocation("all") }
	for _, err = range core.InvokeStream[int](t.Context(), p, all) {
		p.Close()
	}
	if got := core.OutcomeOf(err); got != core.CallUnknown {
		t.Errorf("got %v for %v, want an unknown outcome", got, err)
	}
}
