package interop

import (
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/tier"
)

// TestChat has a Go and a Python program in one channel, each at a node of its own.
func TestChat(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	port := devPort(t)
	dev := beside(t, "dev", "ready", exec.Command(e2e.Program(t), "dev", "--port", fmt.Sprint(port)))
	script, err := filepath.Abs("../../../examples/chat/chat.py")
	if err != nil {
		t.Fatal(err)
	}
	env := []string{"PYRO_NS_HOST=localhost", fmt.Sprintf("PYRO_NS_PORT=%d", port)}
	chat := exec.Command(e2e.Build(t, "examples/chat"), "-nick", "irmen", "-ns", fmt.Sprintf("localhost:%d", port+100))
	goProgram, toGo := chatter(t, "go", chat)
	python, toPython := chatter(t, "python", command(t, env, script, "guido"))

	for i := range 3 {
		fmt.Fprintf(toGo, "hello %d\n", i)
		if _, err := python.Line(t.Context(), fmt.Sprintf("<irmen> hello %d", i)); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(toPython, "back %d\n", i)
		if _, err := goProgram.Line(t.Context(), fmt.Sprintf("<guido> back %d", i)); err != nil {
			t.Fatal(err)
		}
	}
	toPython.Close()
	toGo.Close()
	for _, p := range []*spawn.Process{python, goProgram} {
		if err := p.End(syscall.SIGCONT); err != nil { // it ends by itself at the end of its input
			t.Error(err)
		}
	}
	if !chat.ProcessState.Success() {
		t.Errorf("the Go program at the end of its input: %v\n%s", chat.ProcessState, goProgram.Tail())
	}
	if err := dev.End(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
}

// chatter starts a program of the chat and returns what it reads.
func chatter(t *testing.T, name string, cmd *exec.Cmd) (*spawn.Process, io.WriteCloser) {
	t.Helper()
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	return beside(t, name, "***", cmd), stdin
}

import (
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
