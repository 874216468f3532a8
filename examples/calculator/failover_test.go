package calculator_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/examples/calculator"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// TestFailover shows how to test a service against a real cluster: calls go on after the crash of the
// leading node and of one of two servers.
func TestFailover(t *testing.T) {
	cluster := servertest.Start(t, 3)
	names := cluster.Client()
	var servers []*core.Daemon
	var serving sync.WaitGroup
	defer serving.Wait()
	for range 2 {
		d, err := core.Listen(testport.Address(t), core.DaemonOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		uri, err := d.Register("calculator", calculator.CalculatorServant(simple{}), expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		serving.Go(func() { d.Serve(context.Background()) })
		if _, err := names.Join(t.Context(), "calculator", uri, naming.JoinOptions{}); err != nil {
			t.Fatal(err)
		}
		servers = append(servers, d)
	}

	cluster.Leader().Kill()
	servers[0].Close()

	group := failover.New("calculator", names, failover.Options{})
	defer group.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if sum, err := calculator.NewCalculatorProxy(group).Add(ctx, 1, 2); err != nil || sum != 3 {
		t.Errorf("1 + 2: got %v, %v", sum, err)
	}
}
