package broker

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// Each connection to a busy multiplex server stays in its backlog, which has room for 100.
func TestBusyProgramGetsFewProbes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const listeners = 20
		c := NewFakeCluster(t, "a")
		a, free := c.Node("a"), make(chan struct{})
		defer close(free)
		var connections atomic.Int32
		c.Net.Daemon = core.DaemonOptions{HandshakeTimeout: 24 * time.Hour, ValidateHandshake: func(context.Context, any) (any, error) {
			if connections.Add(1) > listeners {
				<-free
			}
			return "hello", nil
		}}
		servant := &expose.Servant{Class: "Listener", Methods: []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}},
			Func: func(context.Context, []any) (any, error) { <-free; return nil, nil }}}}
		program := c.Net.Serve("program:1", servant)
		for i := range listeners {
			if _, err := program.Daemon.Register(fmt.Sprint("l", i), servant, expose.Options{}); err != nil {
				t.Fatal(err)
			}
			a.MustCall("subscribe", "t", fmt.Sprintf("PYRO:l%d@program:1", i))
		}
		a.MustCall("publish", "t", 1)
		time.Sleep(time.Hour)
		if probes := connections.Load() - listeners; probes < 2 || probes > 10 {
			t.Errorf("got %d probes in an hour, want 2 to 10", probes)
		}
	})
}
