package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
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
	port, dir := testport.Reserve(t, 0, 1, 2), t.TempDir()
	refusing := join("127.0.0.1", port)
	down := join("127.0.0.1", testport.Reserve(t, 0))
	serve := []string{"server", "--data-dir", dir, "--host", "127.0.0.1", "--port", fmt.Sprint(port), "--expect", "1"}
	node := start(t, serve...)
	node.line("ready")
	must(t, "events", "create", "orders", "--ns", refusing)

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second+deadline)
	defer cancel()
	plain := runPipe(ctx, "events", "pub", "orders", "-", "--ns", refusing+","+down, "--live")
	// These wait for the node that is down, which may accept them.
	patient := map[string]*runningPipe{
		"stored":  runPipe(ctx, "events", "pub", "orders", "-", "--ns", down+","+refusing),
		"timeout": runPipe(ctx, "events", "pub", "orders", "-", "--ns", down+","+refusing, "--live", "--timeout", "1h"),
	}
	writeToAll := func(text string) {
		for _, pipe := range patient {
			fmt.Fprintln(pipe.in, text)
		}
		fmt.Fprintln(plain.in, text)
	}
	writeToAll("first")
	eventually(t, "the first lines", "3", func() string { return fmt.Sprint(len(storedMessages(t, refusing, "orders"))) })
	node.stop()
	secretFile := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secretFile, strings.Repeat("s", 16))
	start(t, append(serve, "--secret-file", secretFile)...).line("ready")
	writeToAll("second")

	code := <-plain.code
	text := plain.warnings()
	namesCause := strings.Contains(text, "line 2 may not be published") && strings.Contains(text, "--secret-file")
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

// A live publication gives its events up after 10 s without a quorum.
func TestPipeLosesNoLineWithoutAQuorum(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	ports := []int{testport.Reserve(t, 0, 1, 2), testport.Reserve(t, 0, 1, 2)}
	dirs := []string{t.TempDir(), t.TempDir()}
	peers := join("127.0.0.1", ports[0]+2) + "," + join("127.0.0.1", ports[1]+2)
	startNode := func(i int) *command {
		return start(t, "server", "--data-dir", dirs[i], "--host", "127.0.0.1", "--port", fmt.Sprint(ports[i]), "--expect", "2", "--join", peers)
	}
	first, second := startNode(0), startNode(1)
	first.line("ready")
	second.line("ready")
	ns := join("127.0.0.1", ports[0])
	must(t, "events", "create", "orders", "--ns", ns)
	second.stop()

	pipe := runPipe(t.Context(), "events", "pub", "orders", "-", "--ns", ns)
	var want []string
	for number := range 15 {
		want = append(want, fmt.Sprint(number))
		fmt.Fprintln(pipe.in, number)
		time.Sleep(time.Second)
	}
	pipe.in.Close()
	if r := cliInput(t, "hello\n", "events", "pub", "news", "-", "--live", "--ns", ns); r.code != env.ExitOK {
		t.Errorf("--live without a quorum: exit %d, stderr %q", r.code, r.stderr)
	}
	startNode(1)

	if code := <-pipe.code; code != env.ExitOK || !strings.Contains(pipe.warnings(), "no quorum") {
		t.Errorf("exit %d, stderr %q, want success and a warning", code, pipe.warnings())
	}
	if got := storedMessages(t, ns, "orders"); !slices.Equal(got, want) {
		t.Errorf("stored %q, want %q", got, want)
	}
}

// storedMessages returns the messages of a topic, each of which is one word.
func storedMessages(t *testing.T, ns, topic string) (messages []string) {
	for line := range strings.Lines(must(t, "events", "replay", topic, "--ns", ns)) {
		fields := strings.Fields(line)
		messages = append(messages, fields[len(fields)-1])
	}
	return messages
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
	if r := cliInput(t, "first\n", "events", "pub", "orders", "-", "--live", "--ns", ns); r.code != env.ExitOK || r.stderr != "" {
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
	pipe := runPipe(ctx, "events", "pub", "orders", "-", "--live", "--ns", ns)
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
	stored := func(topic string) []string { return storedMessages(t, ns, topic) }
	// Some pipes get more lines than the client buffers, so their batches could overtake each other.
	kinds := []struct {
		topic string
		flags []string
		lines int
		pipe  *runningPipe
	}{
		{topic: "plain", lines: 12_000},
		{topic: "live", flags: []string{"--live"}, lines: 12_000},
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
