package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"encoding/json"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestNodeStopsInOrder keeps a call under way while the node is told to stop: the node is alive and
// not ready, the registry still works for the call, and the call gets its answer.
func TestNodeStopsInOrder(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	n := newNode(t, single(t))
	entered, leave := make(chan struct{}), make(chan struct{})
	slow := func(ctx context.Context, _ []any) (any, error) {
		close(entered)
		<-leave
		_, err := n.raft.Load().Apply(ctx, fsm.Command{Kind: fsm.KindRegister, Name: "late", URI: "PYRO:x@h:1"})
		return "done", err
	}
	uri, err := n.daemon.Register("slow", &expose.Servant{Class: "Slow", Methods: []expose.Method{{Name: "run", Func: slow}}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	stopped := run(ctx, t, n)

	answer := make(chan error, 1)
	go func() {
		p := core.NewProxy(uri, core.ProxyOptions{})
		defer p.Close()
		answer <- p.Call(context.Background(), "run", nil)
	}()
	wait(t, entered, "the method runs")
	cancel()
	base := "http://" + n.HTTPAddr()
	for end := time.Now().Add(timeout); strings.HasPrefix(fetch(t, base+"/readyz"), "200 "); {
		if time.Now().After(end) {
			t.Fatal("the node is still ready after it was told to stop")
		}
	}
	for path, want := range map[string]string{
		"/livez": "200 ok\n", "/readyz": "503 not ready: stopping\n", "/readyz?verbose": "503 [-] serving: stopping\n",
	} {
		if got := fetch(t, base+path); got != want {
			t.Errorf("%s while a call is under way: got %q, want %q", path, got, want)
		}
	}
	close(leave)
	if err := wait(t, answer, "the call's answer"); err != nil {
		t.Errorf("the call under way: %v", err)
	}
	if err := wait(t, stopped, "the end"); err != nil {
		t.Errorf("run: %v", err)
	}
}

func TestAdminError(t *testing.T) {
	t.Parallel()
	other := errors.New("no vote")
	tests := []struct {
		name      string
		err, want error
	}{
		{"none", nil, nil},
		{"unknown node", fmt.Errorf("transfer: %w", cluster.ErrUnknownNode), naming.ErrUnknownNode},
		{"no leader", fmt.Errorf("transfer: %w", cluster.ErrNoLeader), python.ConnectionClosedError},
		{"unknown outcome", fmt.Errorf("transfer: %w", cluster.ErrUnknownOutcome), python.ConnectionClosedError},
		{"other", other, other},
	}
	for _, tt := range tests {
		if got := adminError(tt.err); !errors.Is(got, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}

// TestLifecycle uses a node in the right order and in the wrong ones.
func TestLifecycle(t *testing.T) {
	t.Parallel()
	var states []State
	wasReady := make(chan struct{})
	cfg := single(t)
	cfg.OnStateChange = func(s State, _ error) {
		if states = append(states, s); len(states) == 2 {
			close(wasReady)
		}
	}
	n := newNode(t, cfg)
	ended, end := context.WithCancel(t.Context())
	end()
	if err := n.Ready(ended); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "starting") {
		t.Errorf("Ready before Run: got %v, want the context's error and the reason", err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopped := run(ctx, t, n)
	if err := n.Run(ctx); err == nil {
		t.Error("a second Run: got no error")
	}

	cfg.OnStateChange = nil
	second := newNode(t, cfg)
	if err := second.Run(ctx); !errors.Is(err, cluster.ErrInUse) {
		t.Errorf("Run on a directory in use: got %v", err)
	}
	if err := second.Ready(ctx); !errors.Is(err, ErrStopped) || !errors.Is(err, cluster.ErrInUse) {
		t.Errorf("Ready of a node that has failed: got %v, want the error of Run", err)
	}

	wait(t, wasReady, "StateReady")
	stop()
	check(t, wait(t, stopped, "the end"))
	// On a busy machine readiness may come and go in between.
	if states[0] != StateServing || states[1] != StateReady || states[len(states)-1] != StateStopping {
		t.Errorf("got states %q", states)
	}
	unused := newNode(t, cfg)
	unused.Close()
	for _, n := range []*Node{n, unused} {
		if err := n.Run(t.Context()); !errors.Is(err, ErrStopped) || n.IsLeader() {
			t.Errorf("Run after the end: got %v, leader %v", err, n.IsLeader())
		}
	}
}

// TestMessageKinds sends the bytes that other nodes send, to a node that has not started.  Each
// service answers in its own way.
func TestMessageKinds(t *testing.T) {
	t.Parallel()
	kinds := newNode(t, single(t)).messageKinds()
	for _, kind := range kinds {
		if _, err := kind.handle(t.Context(), "n-1", []byte(kind.prefix)); err != nil && strings.Contains(err.Error(), "unknown message") {
			t.Errorf("%q is not what its service expects: %v", kind.prefix, err)
		}
	}
	if answer, err := kinds.dispatch(t.Context(), "n-1", []byte("console report now")); err != nil || !json.Valid(answer) {
		t.Errorf("urgent report: got %q, %v", answer, err)
	}
	if _, err := kinds.dispatch(t.Context(), "n-1", []byte("monitor conditions")); err == nil || !strings.HasPrefix(err.Error(), "monitor: ") {
		t.Errorf("conditions: got %v, want the monitor's error", err)
	}
}
