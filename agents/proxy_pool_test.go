package agents

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

type sessionCounter struct{ calls atomic.Int64 }

func (c *sessionCounter) Count() int64 { return c.calls.Add(1) }

func TestSignersShareNoSession(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	defer served.Wait()
	defer d.Close()
	uri, err := d.Register("counter", &expose.Factory{
		Like: new(sessionCounter), Mode: expose.InstanceSession,
		New: func(context.Context) (any, error) { return new(sessionCounter), nil },
	}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	served.Go(func() { d.Serve(context.Background()) })

	all := proxyPool{names: failover.Static(uri), opts: failover.Options{CallTimeout: time.Minute, SilenceTimeout: time.Minute}, open: make(map[proxyKey]*pooledProxy)}
	defer all.close()
	for i, call := range []struct {
		signer string
		want   int
	}{{"ann", 1}, {"ann", 2}, {"bob", 1}, {"ann", 3}} {
		var got int
		c := all.enter(call.signer, "counter")
		err := c.Call(t.Context(), "count", &got)
		all.leave(c)
		if err != nil || got != call.want {
			t.Errorf("call %d, by %s: got %d, %v, want %d", i, call.signer, got, err, call.want)
		}
	}
}
