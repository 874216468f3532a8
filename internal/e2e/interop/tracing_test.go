package interop

import (
	"context"
	"fmt"
	"os/exec"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
	"github.com/pyro-cluster/pyro-cluster/tracing"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

type tracedRelay struct{ opts core.ProxyOptions }

func (r tracedRelay) Relay(ctx context.Context, to string) error {
	uri, err := python.ParseURI(to)
	if err != nil {
		return err
	}
	p := core.NewProxy(uri, r.opts)
	defer p.Close()
	return p.Call(ctx, "end", nil)
}

func TestTraceFromPythonThroughGoToPython(t *testing.T) {
	t.Parallel()
	recorder := tracetest.NewSpanRecorder()
	tracer := tracing.New(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder)))
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.Background()) }()
	t.Cleanup(func() { d.Close(); <-served })
	uri, err := d.Register("relay", tracedRelay{core.ProxyOptions{Intercept: tracer.Call}}, expose.Options{Intercept: tracer.Serve})
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), e2e.Python(t), "testdata/traced.py", servertest.Start(t, 1).Addrs()[0], uri.String())
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	spans := recorder.Ended()
	if err != nil || len(spans) != 2 {
		t.Fatalf("%d spans, %v; want 2", len(spans), err)
	}
	client, server := spans[0], spans[1]
	if want := fmt.Sprintln(server.Parent().SpanID(), client.SpanContext().SpanID()); string(out) != want {
		t.Errorf("Python's spans link to %q, want %q", out, want)
	}
}
