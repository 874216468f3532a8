package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/otlp"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// collector is an OpenTelemetry collector that keeps all spans.
type collector struct {
	*httptest.Server
	mu    sync.Mutex
	spans []*tracepb.Span
}

func newCollector(t *testing.T) *collector {
	c := &collector{}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		var data tracepb.TracesData // the bytes of an ExportTraceServiceRequest
		if err := proto.Unmarshal(body, &data); err != nil || r.URL.Path != "/v1/traces" {
			t.Errorf("%s: %v", r.URL, err)
		}
		if err != nil {
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, r := range data.ResourceSpans {
			for _, s := range r.ScopeSpans {
				c.spans = append(c.spans, s.Spans...)
			}
		}
	}))
	t.Cleanup(c.Close)
	return c
}

// below returns the spans below another one, as lines.
func (c *collector) below(parent string, indent string) string {
	c.mu.Lock()
	spans := slices.SortedFunc(slices.Values(c.spans), func(a, b *tracepb.Span) int { return cmp.Compare(a.StartTimeUnixNano, b.StartTimeUnixNano) })
	c.mu.Unlock()
	var b strings.Builder
	for _, s := range spans {
		if fmt.Sprintf("%x", s.ParentSpanId) == parent {
			kind := strings.ToLower(strings.TrimPrefix(s.Kind.String(), "SPAN_KIND_"))
			fmt.Fprintf(&b, "%s%s %s\n%s", indent, kind, s.Name, c.below(fmt.Sprintf("%x", s.SpanId), indent+"  "))
		}
	}
	return b.String()
}

// relayer is an object that calls another one.
type relayer struct{ next core.Caller }

func (r relayer) Hello(ctx context.Context, name string) (text string, err error) {
	return text, r.next.Call(ctx, "hello", &text, name)
}

type greeter struct{}

func (greeter) Hello(name string) string { return "Hello, " + name }

// TestOneTrace has a stock Python program begin a trace.  It calls an object through a node, and
// the method calls another object.
func TestOneTrace(t *testing.T) {
	t.Parallel()
	const trace, root = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	c := newCollector(t)
	node := start(t, oneNode(t.TempDir(), "--otlp", c.URL)...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	ns := join(uri.Host, uri.Port)

	spans, err := otlp.Start(t.Context(), otlp.Options{Endpoint: c.URL, Report: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	d, err := core.Listen("localhost:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	last := core.NewProxy(d.URI("greeter"), core.ProxyOptions{Intercept: spans.Call()})
	defer last.Close()
	for id, object := range map[string]any{"greeter": greeter{}, "relayer": relayer{last}} {
		if _, err := d.Register(id, object, expose.Options{Intercept: spans.Serve()}); err != nil {
			t.Fatal(err)
		}
		must(t, "ns", "register", id, d.URI(id).String(), "--ns", ns)
	}
	serveUntilEnd(t, d)

	const program = `
import sys, Pyro5.api as Pyro
host, port = sys.argv[1].split(":")
Pyro.current_context.annotations = {"PCTP": b"00-%s-%s-01"}
print(Pyro.Proxy("PYRO:relayer@" + sys.argv[1]).hello("Irmen"), Pyro.locate_ns(host, int(port)).lookup("relayer").object)`
	python := exec.Command(e2e.Python(t), "-c", fmt.Sprintf(program, trace, root), ns)
	out, err := python.CombinedOutput()
	if want := "Hello, Irmen relayer\n"; err != nil || string(out) != want {
		t.Fatalf("got %q, %v, want %q", out, err, want)
	}
	if got, want := cliIn(t, env.Machine{Variables: map[string]string{"TRACEPARENT": "00-" + trace + "-00000000000000aa-01"}}, "",
		"call", "PYRONAME:greeter", "hello", "Guido", "--ns", ns, "--otlp", c.URL), "Hello, Guido\n"; got.stdout != want {
		t.Errorf("call: got %+v, want %q", got, want)
	}
	spans.Stop() // sends the last ones, as the node does
	if r := node.stop(); r.code != env.ExitOK {
		t.Fatalf("node: %+v", r)
	}
	const want = `server relayer/hello
  client relayer/hello
    server relayer/hello
      client greeter/hello
        server greeter/hello
server Pyro.NameServer/lookup
`
	if got := c.below(root, ""); got != want {
		t.Errorf("the trace of the Python program: got\n%swant\n%s", got, want)
	}
	command := c.below("00000000000000aa", "")
	for _, want := range []string{
		"internal pyro-cluster call\n", "\n    server Pyro.NameServer/", "\n  internal greeter/hello\n    client greeter/hello\n      server greeter/hello\n",
	} {
		if !strings.Contains(command, want) {
			t.Errorf("the trace of the command: got\n%swant %q", command, want)
		}
	}
}

func TestTracingByStandardVariables(t *testing.T) {
	t.Parallel()
	const parent = "00000000000000bb"
	c := newCollector(t)
	variables := map[string]string{
		"OTEL_EXPORTER_OTLP_ENDPOINT": c.URL,
		"TRACEPARENT":                 "00-0af7651916cd43dd8448eb211c80319c-" + parent + "-01",
	}
	if r := cliIn(t, env.Machine{Variables: variables}, "", "version"); r.code != env.ExitOK || c.below(parent, "") != "internal pyro-cluster version\n" {
		t.Errorf("got %+v, and the spans %q", r, c.below(parent, ""))
	}
	// Variables that were meant for other programs must not keep a node from starting.
	variables["OTEL_EXPORTER_OTLP_PROTOCOL"] = "grpc"
	if r := cliIn(t, env.Machine{Variables: variables}, "", "version"); r.code != env.ExitOK || !strings.Contains(r.stderr, "tracing is off: OTEL_EXPORTER_OTLP_PROTOCOL") {
		t.Errorf("got %+v, want a warning", r)
	}
}
