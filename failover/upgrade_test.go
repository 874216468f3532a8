package failover

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

// A method stops being read-only, and the connection is replaced without any call failing.
func TestContractsBelongToTheConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(1, time.Millisecond)
		ln, err := network.Start("10.0.0.1").Listen(t.Context(), "10.0.0.1:7000")
		if err != nil {
			t.Fatal(err)
		}
		d, err := core.NewDaemon(ln, core.DaemonOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var serving sync.WaitGroup
		serving.Go(func() { d.Serve(t.Context()) })
		defer serving.Wait()
		defer d.Close()
		var runs atomic.Int32
		deploy := func(contract expose.Contract, result error) python.URI {
			uri, err := d.Register("shop", &expose.Servant{Class: "Shop", Methods: []expose.Method{{
				Name: "quote", Contract: contract, Func: func(context.Context, []any) (any, error) {
					runs.Add(1)
					return "", result
				},
			}}}, expose.Options{})
			if err != nil {
				t.Fatal(err)
			}
			return uri
		}
		p := New("shop", Static(deploy(expose.ReadOnly, nil)), Options{Proxy: core.ProxyOptions{Dial: network.Start("10.0.0.2").Dial}})
		defer p.Close()
		mustCall(t, p, "quote")

		d.Unregister("shop")
		deploy(expose.Plain, python.ConnectionClosedError.New("the database has gone"))
		network.Reset(simnet.Path{From: "10.0.0.2", To: "10.0.0.1"})
		time.Sleep(time.Minute)
		runs.Store(0)
		if err := p.Call(t.Context(), "quote", nil); core.OutcomeOf(err) != core.CallUnknown || runs.Load() != 1 {
			t.Errorf("got %v after %d runs, want an unknown outcome after one", err, runs.Load())
		}
	})
}
