package failover_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// TestHedgedResults stops one of two servers for good.  Calls of every kind get the answers of the
// other, long before an attempt ends.
func TestHedgedResults(t *testing.T) {
	t.Parallel()
	var stopped atomic.Int32 // the server that does not answer
	ended := make(chan struct{})
	var uris []python.URI
	for i := range int32(2) {
		uri := serveServant(t, &expose.Servant{Class: "Echo", Methods: []expose.Method{{
			Name: "echo", Params: []expose.Param{{Name: "value"}}, Contract: expose.ReadOnly, Func: func(_ context.Context, args []any) (any, error) {
				if stopped.Load() == i+1 {
					<-ended
				}
				return args[0], nil
			},
		}}})
		uris = append(uris, uri)
	}
	t.Cleanup(func() { close(ended) }) // before the servers wait for their calls
	p := failover.New("echo", failover.Static(uris...), forBusyMachine(failover.Options{}))
	defer p.Close()
	invoke := func(n int64, keyword bool) int64 {
		call := core.NewInvocation("echo")
		defer call.Free()
		if keyword {
			call.Kwargs(python.Kwargs{"value": n})
		} else {
			call.Args.Int64(n)
		}
		if err := p.Invoke(t.Context(), call); err != nil {
			t.Error(err)
		}
		return call.Result.Int64()
	}
	for i := range int64(300) {
		invoke(i, false)
	}
	for _, stop := range []int32{1, 2} {
		stopped.Store(stop)
		for i := range int64(20) {
			if got := invoke(i, i%2 == 0); got != i {
				t.Errorf("invocation: got %d, want %d", got, i)
			}
			var got []int64
			if err := p.Call(t.Context(), "echo", &got, []int64{i, i + 1}); err != nil || len(got) != 2 || got[1] != i+1 {
				t.Errorf("call: got %v, %v", got, err)
			}
			if err := p.Call(t.Context(), "echo", nil, i); err != nil {
				t.Error(err)
			}
			var annotations core.Annotations
			var n int64
			if err := p.Call(core.WithReplyAnnotations(t.Context(), &annotations), "echo", &n, i); err != nil || n != i {
				t.Errorf("with annotations: got %d, %v", n, err)
			}
		}
		stopped.Store(0)
	}
}

func serveServant(t *testing.T, s *expose.Servant) python.URI {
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
	t.Cleanup(func() {
		d.Close()
		<-served
	})
	uri, err := d.Register("servant", s, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return uri
}
