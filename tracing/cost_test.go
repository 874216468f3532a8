//go:build unix

package tracing_test

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"time"

	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/tracing"
)

// caller calls a small method over loopback.
type caller struct {
	*core.Proxy
	ctx  context.Context
	used time.Duration // processor time of its blocks
}

func newCaller(tb testing.TB, t *tracing.Tracer) *caller {
	tb.Helper()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		tb.Fatal(err)
	}
	var called core.ProxyOptions
	var exposed expose.Options
	if t != nil {
		called.Intercept, exposed.Intercept = t.Call, t.Serve
	}
	uri, err := d.Register("bank", bank{}, exposed)
	if err != nil {
		tb.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- d.Serve(context.Background()) }()
	p := core.NewProxy(uri, called)
	tb.Cleanup(func() {
		p.Close()
		d.Close()
		<-done
	})
	return &caller{Proxy: p, ctx: context.Background()}
}

// block makes calls and returns the processor time of the process meanwhile.
func (c *caller) block(tb testing.TB, calls int) time.Duration {
	before := processorTime(tb)
	for range calls {
		var balance int
		if err := c.Call(c.ctx, "balance", &balance, "irmen"); err != nil {
			tb.Fatal(err)
		}
	}
	used := processorTime(tb) - before
	c.used += used
	return used
}

func processorTime(tb testing.TB) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkCost compares the processor time of small calls over loopback, both ends together, with
// spans and without.  Blocks of calls alternate, so that what else the machine does is the same for
// both.  "all" makes two spans of each call and hands them to an exporter that drops them,
// "sampled" does so with one call of a hundred, and "control" compares two callers without spans.
//
//	go test -run - -bench Cost -benchtime 100x ./tracing
func BenchmarkCost(b *testing.B) {
	provider := func(s trace.Sampler) *tracing.Tracer {
		p := trace.NewTracerProvider(trace.WithBatcher(tracetest.NewNoopExporter()), trace.WithSampler(s))
		b.Cleanup(func() { p.Shutdown(context.Background()) })
		return tracing.New(p)
	}
	for _, bb := range []struct {
		name   string
		tracer *tracing.Tracer
	}{
		{"all", provider(trace.AlwaysSample())},
		{"sampled", provider(trace.ParentBased(trace.TraceIDRatioBased(.01)))},
		{"control", nil},
	} {
		b.Run(bb.name, func(b *testing.B) {
			const calls = 1000 // per block
			without, with := newCaller(b, nil), newCaller(b, bb.tracer)
			without.block(b, calls)
			with.block(b, calls)
			without.used, with.used = 0, 0
			var ratios []float64
			for b.Loop() {
				var x, y time.Duration
				if len(ratios)%2 == 0 {
					x, y = without.block(b, calls), with.block(b, calls)
				} else {
					y, x = with.block(b, calls), without.block(b, calls)
				}
				ratios = append(ratios, float64(y)/float64(x))
			}
			slices.Sort(ratios)
			n := float64(len(ratios) * calls)
			b.ReportMetric(float64(without.used)/n, "cpu-ns/plain")
			b.ReportMetric(float64(with.used)/n, "cpu-ns/traced")
			b.ReportMetric(100*(ratios[len(ratios)/2]-1), "median-%")
		})
	}
}
