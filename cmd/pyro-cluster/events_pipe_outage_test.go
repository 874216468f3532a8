package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// runningPipe is an "events pub -" whose warnings can be read while it runs.
type runningPipe struct {
	in   *io.PipeWriter
	code chan int

	mu     sync.Mutex // guards stderr
	stderr strings.Builder
}

func (p *runningPipe) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.Write(b)
}

func (p *runningPipe) warnings() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.String()
}

func runPipe(ctx context.Context, args ...string) *runningPipe {
	stdin, in := io.Pipe()
	p := &runningPipe{in: in, code: make(chan int, 1)}
	go func() {
		defer stdin.Close()
		p.code <- env.PrintError(p, run(ctx, env.Machine{}, args, stdin, io.Discard, p))
	}()
	return p
}

func TestPipeWaitsForTheNodes(t *testing.T) {
	t.Parallel()
	checkPipesInOutage(t, 0)
}

// By default, a client gives a batch up after 30 s.
func TestPipeOutlastsALongOutage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	checkPipesInOutage(t, 33*time.Second)
}

// A client gives up at once only if all nodes refuse it, so a node that is down must not keep it waiting for ever.
func TestPipeEndsIfTheReachableNodesRefuseIt(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	secretFile := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secretFile, strings.Repeat("s", 16))
	node := start(t, oneNode(t.TempDir(), "--secret-file", secretFile)...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	refusing := join(uri.Host, uri.Port)
	down := join("127.0.0.1", testport.Reserve(t, 0))

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second+deadline)
	defer cancel()
	plain := runPipe(ctx, "events", "pub", "orders", "-", "--ns", refusing+","+down)
	// These wait for the node that is down, which may accept the secret.
	patient := map[string]*runningPipe{
		"key":     runPipe(ctx, "events", "pub", "orders", "-", "--ns", down+","+refusing, "--key", "k"),
		"timeout": runPipe(ctx, "events", "pub", "orders", "-", "--ns", down+","+refusing, "--timeout", "1h"),
	}
	for _, pipe := range patient {
		fmt.Fprintln(pipe.in, "first")
	}
	fmt.Fprintln(plain.in, "first")

	code := <-plain.code
	text := plain.warnings()
	namesCause := strings.Contains(text, "line 1 may not be published") && strings.Contains(text, "--secret-file")
	if code != env.ExitRefused || !namesCause || strings.Contains(text, "no node is reachable") {
		t.Errorf("exit %d, stderr %q, want a refusal that names the line and the secret", code, text)
	}
	for name, pipe := range patient {
		select {
		case code := <-pipe.code:
			t.Errorf("%s: exit %d, stderr %q, want the pipe to keep waiting", name, code, pipe.warnings())
		case <-time.After(5 * time.Second): // longer than one check of the nodes
			if text := pipe.warnings(); !strings.Contains(text, "no node accepts the connection") {
				t.Errorf("%s: stderr %q, want a warning", name, text)
			}
		}
	}
}

// The pipe's file gets a wrong secret, so its checks of the nodes are refused while its open connection works.
// This pipe needs 45 s for one batch, and another node is down.
func TestPipeThatMakesProgressIgnoresRefusals(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	nodeSecret, pipeSecret := filepath.Join(dir, "node"), filepath.Join(dir, "pipe")
	writeFile(t, nodeSecret, strings.Repeat("a", 16))
	writeFile(t, pipeSecret, strings.Repeat("a", 16))
	node := start(t, oneNode(t.TempDir(), "--secret-file", nodeSecret)...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	ns := join(uri.Host, uri.Port)
	must(t, "events", "create", "orders", "--ns", ns, "--secret-file", nodeSecret)

	slow := slowRelay(t, ns, 100*time.Millisecond)
	down := join("127.0.0.1", testport.Reserve(t, 0))
	pipe := runPipe(t.Context(), "events", "pub", "orders", "-", "--key", "k", "--ns", slow+","+down, "--secret-file", pipeSecret)
	io.WriteString(pipe.in, strings.Repeat("1\n", 450))
	pipe.in.Close()
	hasBegun := func() string {
		return fmt.Sprint(must(t, "events", "replay", "orders", "--ns", ns, "--secret-file", nodeSecret) != "")
	}
	eventually(t, "the first line", "true", hasBegun)
	writeFile(t, pipeSecret, strings.Repeat("b", 16))

	code := <-pipe.code
	if warnings := pipe.warnings(); code != env.ExitOK || strings.Contains(warnings, "no node accepts") {
		t.Errorf("exit %d, stderr %q", code, warnings)
	}
}

func TestPipeWithASlowCallIgnoresRefusalsOfNewConnections(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	var isSecretRemoved atomic.Bool
	validate := func(context.Context, any) (any, error) {
		if isSecretRemoved.Load() {
			return nil, &auth.Denied{Reason: "the secret was removed"}
		}
		return "hello", nil
	}
	ns := startFakeBroker(t, core.DaemonOptions{ValidateHandshake: validate}, func(context.Context, *core.Daemon) error {
		isSecretRemoved.Store(true)
		time.Sleep(3 * time.Second)
		return nil
	})
	if r := cliInput(t, "first\n", "events", "pub", "orders", "-", "--ns", ns); r.code != env.ExitOK || r.stderr != "" {
		t.Errorf("exit %d, stderr %q", r.code, r.stderr)
	}
}

// startFakeBroker returns the address of a node that runs publish for each batch.
func startFakeBroker(t *testing.T, options core.DaemonOptions, publish func(context.Context, *core.Daemon) error) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node, err := core.NewDaemon(ln, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	publishEvents := expose.Method{
		Name:   "publish_events",
		Params: []expose.Param{{Name: "publisher"}, {Name: "first"}, {Name: "events"}},
		Func:   func(ctx context.Context, _ []any) (any, error) { return []any{}, publish(ctx, node) },
	}
	servant := &expose.Servant{Class: "Broker", Methods: []expose.Method{publishEvents}}
	if _, err := node.Register(events.ObjectID, servant, expose.Options{}); err != nil {
		t.Fatal(err)
	}
	go node.Serve(t.Context())
	return ln.Addr().String()
}

// slowRelay returns an address that leads to target, with a delay for each request.
func slowRelay(t *testing.T, target string, delay time.Duration) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		defer server.Close()
		go func() {
			defer client.Close()
			io.Copy(client, server)
		}()
		io.Copy(slowWriter{server, delay}, client)
	}
	go func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			go relay(client)
		}
	}()
	return ln.Addr().String()
}

type slowWriter struct {
	to    io.Writer
	delay time.Duration
}

func (w slowWriter) Write(b []byte) (int, error) {
	time.Sleep(w.delay)
	return w.to.Write(b)
}

func TestPipeDoesNotTakeADoubtForTheEndOfAnOutage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	inputs := map[string]string{
		"one line":                     "first\n",
		"more than the client buffers": strings.Repeat(strings.Repeat("x", 1000)+"\n", 3000),
	}
	for name, input := range inputs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkPipeAtACrashingNode(t, input)
		})
	}
}

func checkPipeAtACrashingNode(t *testing.T, input string) {
	ns := startFakeBroker(t, core.DaemonOptions{}, func(ctx context.Context, node *core.Daemon) error {
		go node.Close()
		<-ctx.Done()
		return ctx.Err()
	})
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second) // The client gives a call up after 5 s.
	defer cancel()
	pipe := runPipe(ctx, "events", "pub", "orders", "-", "--ns", ns)
	go func() {
		defer pipe.in.Close()
		io.WriteString(pipe.in, input)
	}()
	<-pipe.code
	warnings := pipe.warnings()
	if !strings.Contains(warnings, "may not be published") || strings.Contains(warnings, "reachable again") {
		t.Errorf("stderr %q, want lines in doubt, and no word that the dead node is back", warnings)
	}
}

// checkPipesInOutage stops the only node until each kind of pipe has warned, and then for the extra time.
func checkPipesInOutage(t *testing.T, extra time.Duration) {
	port, dir := testport.Reserve(t, 0, 1, 2), t.TempDir()
	ns := join("127.0.0.1", port)
	startNode := func() *command {
		node := start(t, "server", "--data-dir", dir, "--host", "127.0.0.1", "--port", fmt.Sprint(port), "--expect", "1")
		node.line("ready")
		return node
	}
	stored := func(topic string) (numbers []string) {
		for line := range strings.Lines(must(t, "events", "replay", topic, "--ns", ns)) {
			fields := strings.Fields(line)
			numbers = append(numbers, fields[len(fields)-1])
		}
		return numbers
	}
	// The plain pipes get more lines than the client buffers, so their batches could overtake each other.
	kinds := []struct {
		topic string
		flags []string
		lines int
		pipe  *runningPipe
	}{
		{topic: "plain", lines: 12_000},
		{topic: "timeout", flags: []string{"--timeout", "10m"}, lines: 3000},
		{topic: "key", flags: []string{"--key", "k"}, lines: 20},
		{topic: "delay", flags: []string{"--delay", "1s"}, lines: 20},
	}

	node := startNode()
	for i, kind := range kinds {
		must(t, "events", "create", kind.topic, "--ns", ns)
		kinds[i].pipe = runPipe(t.Context(), append([]string{"events", "pub", kind.topic, "-", "--ns", ns}, kind.flags...)...)
		fmt.Fprintln(kinds[i].pipe.in, 0)
		eventually(t, "the first line of "+kind.topic, "[0]", func() string { return fmt.Sprint(stored(kind.topic)) })
	}

	node.stop()
	for _, kind := range kinds {
		go func() {
			defer kind.pipe.in.Close()
			for number := 1; number < kind.lines; number++ {
				fmt.Fprintln(kind.pipe.in, number)
			}
		}()
	}
	for _, kind := range kinds {
		hasWarned := func() string { return fmt.Sprint(strings.Contains(kind.pipe.warnings(), "no node is reachable")) }
		eventually(t, "the warning of "+kind.topic, "true", hasWarned)
	}
	time.Sleep(extra)
	startNode()

	for _, kind := range kinds {
		select {
		case code := <-kind.pipe.code:
			warnings := kind.pipe.warnings()
			if code != env.ExitOK || strings.Count(warnings, "\n") != 2 || !strings.Contains(warnings, "reachable again") {
				t.Errorf("%s: exit %d, stderr %q, want success, and a line for each end of the outage", kind.topic, code, warnings)
			}
		case <-time.After(deadline):
			t.Fatalf("%s: the pipe did not end in %v", kind.topic, deadline)
		}
		got := stored(kind.topic)
		if len(got) != kind.lines {
			t.Errorf("%s: %d events are stored, want %d", kind.topic, len(got), kind.lines)
		}
		for i, number := range got {
			if number != fmt.Sprint(i) {
				t.Fatalf("%s: event %d is %s", kind.topic, i, number)
			}
		}
	}
}
