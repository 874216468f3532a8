package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// startPipe runs a command whose standard input stays open.  wait returns its result.
func startPipe(ctx context.Context, t *testing.T, machine env.Machine, args ...string) (in io.WriteCloser, wait func() result) {
	stdin, in := io.Pipe()
	t.Cleanup(func() { in.Close() })
	done := make(chan result, 1)
	go func() {
		defer stdin.Close()
		var stderr strings.Builder
		code := env.PrintError(&stderr, run(ctx, machine, args, stdin, io.Discard, &stderr))
		done <- result{stderr: stderr.String(), code: code}
	}()
	return in, func() result {
		select {
		case r := <-done:
			return r
		case <-time.After(deadline):
			t.Fatalf("%v did not end in %v", args, deadline)
			return result{}
		}
	}
}

func wantFailure(t *testing.T, r result, text string) {
	t.Helper()
	if r.code == env.ExitOK || !strings.Contains(r.stderr, text) {
		t.Errorf("exit %d, stderr %q, want a failure with %q", r.code, r.stderr, text)
	}
}

func TestPubFromAPipe(t *testing.T) {
	t.Parallel()
	_, base := startDev(t, "--data-dir", t.TempDir())
	ns := devAddresses(base)[0]
	wantStored := func(t *testing.T, topic string, want int) {
		t.Helper()
		if got := len(strings.Split(must(t, "events", "replay", topic, "--ns", ns), "\n")); got != want {
			t.Errorf("%d events are stored, want %d", got, want)
		}
	}
	good := strings.Repeat("1\n", 2500)

	t.Run("the lines before an unreadable one arrive", func(t *testing.T) {
		must(t, "events", "create", "unreadable", "--ns", ns)
		wantFailure(t, cliInput(t, good+"Andr\xe9\n", "events", "pub", "unreadable", "-", "--ns", ns), "line 2501")
		wantStored(t, "unreadable", 2500)
	})
	t.Run("the lines before a refused one arrive", func(t *testing.T) {
		must(t, "events", "create", "refused", "--ns", ns)
		tooLarge := strings.Repeat("x", events.MaxEventBytes)
		r := cliInput(t, good+"\n"+tooLarge+"\n2\n", "events", "pub", "refused", "-", "--live", "--ns", ns)
		wantFailure(t, r, "line 2502 may not be published")
		wantStored(t, "refused", 2500)
	})
	t.Run("lines that fill several appends", func(t *testing.T) {
		must(t, "events", "create", "wide", "--ns", ns)
		floats := "[" + strings.Repeat("0.1,", events.MaxEventBytes/4-1) + "1]\n" // twice as long when it is encoded
		r := cliInput(t, good+strings.Repeat(floats, 12), "events", "pub", "wide", "-", "--key", strings.Repeat("k", 255), "--ns", ns)
		if r.code != env.ExitOK {
			t.Errorf("exit %d, stderr %q", r.code, r.stderr)
		}
		wantStored(t, "wide", 2512)
	})
	t.Run("a topic that is not durable needs --live", func(t *testing.T) {
		for _, message := range []string{"-", "hello"} {
			r := cliInput(t, "hello\n", "events", "pub", "missing", message, "--ns", ns)
			if r.code != env.ExitNotFound || !strings.Contains(r.stderr, "events create") || !strings.Contains(r.stderr, "--live") {
				t.Errorf("pub %s: exit %d, stderr %q, want both remedies", message, r.code, r.stderr)
			}
			if r := cliInput(t, "hello\n", "events", "pub", "missing", message, "--live", "--ns", ns); r.code != env.ExitOK {
				t.Errorf("pub %s --live: exit %d, stderr %q", message, r.code, r.stderr)
			}
		}
	})
	t.Run("the timeout does not limit the pipe", func(t *testing.T) {
		must(t, "events", "create", "slow", "--ns", ns)
		in, wait := startPipe(t.Context(), t, env.Machine{}, "events", "pub", "slow", "-", "--timeout", "3s", "--ns", ns)
		io.WriteString(in, "1\n")
		time.Sleep(3100 * time.Millisecond)
		io.WriteString(in, "2\n")
		in.Close()
		if r := wait(); r.code != env.ExitOK {
			t.Errorf("exit %d, stderr %q", r.code, r.stderr)
		}
		wantStored(t, "slow", 2)
	})
}

func TestPubFromAPipeWithAWrongAddress(t *testing.T) {
	t.Parallel()
	nobody := join("127.0.0.1", testport.Reserve(t, 0))
	shortTimeout := env.Machine{Variables: map[string]string{"PCLUSTER_TIMEOUT": "100ms"}}
	for _, flag := range []string{"--live=false", "--live"} {
		_, wait := startPipe(t.Context(), t, shortTimeout, "events", "pub", "orders", "-", flag, "--ns", nobody)
		if r := wait(); r.code != env.ExitUnreachable || !strings.Contains(r.stderr, "no answer from "+nobody) {
			t.Errorf("%s: exit %d, stderr %q, want that no node answers", flag, r.code, r.stderr)
		}
	}
}

func TestPubFromAPipeInAnOutage(t *testing.T) {
	t.Parallel()
	for name, flag := range map[string]string{"stored": "--live=false", "live": "--live"} {
		// beginOutage returns a pipe that has published line 1, and whose node has stopped.
		beginOutage := func(ctx context.Context, t *testing.T, machine env.Machine, flags ...string) (io.Writer, func() result) {
			node := start(t, oneNode(t.TempDir())...)
			uri := uriOf(t, node.line("URI = "))
			node.line("ready")
			ns := join(uri.Host, uri.Port)
			must(t, "events", "create", "orders", "--ns", ns)
			in, wait := startPipe(ctx, t, machine, append([]string{"events", "pub", "orders", "-", flag, "--ns", ns}, flags...)...)
			io.WriteString(in, "first\n")
			eventually(t, "the first line", "true", func() string { return fmt.Sprint(must(t, "events", "replay", "orders", "--ns", ns) != "") })
			node.stop()
			return in, wait
		}
		t.Run(name+" fails after --timeout", func(t *testing.T) {
			t.Parallel()
			in, wait := beginOutage(t.Context(), t, env.Machine{}, "--timeout", "3s")
			io.WriteString(in, "\nsecond\n")
			wantFailure(t, wait(), "line 3 may not be published")
		})
		t.Run(name+" outlasts the timeout of a variable", func(t *testing.T) {
			t.Parallel()
			ctx, interrupt := context.WithCancel(t.Context())
			in, wait := beginOutage(ctx, t, env.Machine{Variables: map[string]string{"PCLUSTER_TIMEOUT": "3s"}})
			defer time.AfterFunc(3500*time.Millisecond, interrupt).Stop()
			io.WriteString(in, "second\n")
			wantFailure(t, wait(), "line 2 may not be published")
			if ctx.Err() == nil {
				t.Error("the command has given up before it was interrupted")
			}
		})
	}
}

func TestPubFromAPipeContinuesAfterADoubt(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node, err := core.NewDaemon(ln, core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	batches := make(chan struct{}, 2)
	var hasFailed atomic.Bool
	publish := func(ctx context.Context, _ []any) (any, error) {
		batches <- struct{}{}
		if !hasFailed.Swap(true) {
			return []any{map[string]any{"topic": "orders", "unsure": true, "count": 1}}, nil
		}
		return []any{}, nil
	}
	params := []expose.Param{{Name: "publisher"}, {Name: "first"}, {Name: "events"}}
	methods := []expose.Method{{Name: "publish_events", Params: params, Func: publish}}
	if _, err := node.Register(events.ObjectID, &expose.Servant{Class: "Broker", Methods: methods}, expose.Options{}); err != nil {
		t.Fatal(err)
	}
	go node.Serve(t.Context())

	in, wait := startPipe(t.Context(), t, env.Machine{}, "events", "pub", "orders", "-", "--live", "--ns", ln.Addr().String())
	io.WriteString(in, "first\n")
	<-batches
	io.WriteString(in, "second\n")
	in.Close()
	r := wait()
	wantFailure(t, r, "line 1 may not be published: no quorum")
	wantFailure(t, r, "some lines may not be published")
	if len(batches) != 1 {
		t.Error("the second line was not published")
	}
}
