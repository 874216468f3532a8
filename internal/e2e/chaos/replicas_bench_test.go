package chaos

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// BenchmarkReplicated is the rate of calls of a replicated object with three replicas and 64
// callers: those that change it, and those that read it. 64 other clients register names meanwhile,
// or look one up. So both have the same machine, however busy that is, and the metric "share" is
// how many calls there were for each of the others.
func BenchmarkReplicated(b *testing.B) {
	c := startCluster(b)
	for i := range 3 {
		awaitServing(b, startReplica(b, c.Addresses(), fmt.Sprint("replica", i+1), sharedOptions{}))
	}
	ns := connect(b, c.Addresses())
	defer ns.Close()
	var names atomic.Int64
	register := func(ctx context.Context) error {
		name := fmt.Sprintf("bench.%09d", names.Add(1))
		return ns.Register(ctx, name, python.URI{Protocol: "PYRO", Object: name, Host: "localhost", Port: 1}, naming.RegisterOptions{})
	}
	lookup := func(ctx context.Context) error {
		_, err := ns.Lookup(ctx, "bench.000000001")
		return err
	}
	for _, bench := range []struct {
		method string
		beside func(context.Context) error
	}{{"bump", register}, {"count", lookup}} {
		b.Run(bench.method, func(b *testing.B) {
			p := failover.New(sharedName, ns, failover.Options{})
			defer p.Close()
			var left, others atomic.Int64
			left.Store(int64(b.N))
			var callers, besides sync.WaitGroup
			b.ResetTimer()
			for range 64 {
				besides.Go(func() {
					for left.Load() > 0 {
						if err := bench.beside(b.Context()); err != nil {
							b.Error(err)
							return
						}
						others.Add(1)
					}
				})
				callers.Go(func() {
					for left.Add(-1) >= 0 {
						if err := p.Call(b.Context(), bench.method, nil); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			callers.Wait()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
			b.ReportMetric(float64(b.N)/float64(others.Load()), "share")
			besides.Wait()
		})
	}
}
