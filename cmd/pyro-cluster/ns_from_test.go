package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// TestLineRepeatsName checks that a line has each name once, since it would otherwise wait for itself.
func TestLineRepeatsName(t *testing.T) {
	t.Parallel()
	row := nameRow{Name: "a", Tags: []string{"group:g", "group:a", "group:g"}}
	if got := row.names(); !slices.Equal(got, []string{"a", "g"}) {
		t.Errorf("got %q, want a and g", got)
	}
}

func TestRegisterFromIdleInputIsInterrupted(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	in, feed := io.Pipe()
	defer feed.Close()
	ended := make(chan error, 1)
	go func() {
		ended <- run(ctx, env.Machine{}, []string{"ns", "register", "--from", "-", "--ns", "127.0.0.1:1"}, in, io.Discard, io.Discard)
	}()
	io.WriteString(feed, "# This write returns when the command reads.\n")
	interrupt()
	select {
	case <-ended:
	case <-time.After(deadline):
		t.Error("the command still waits for its input")
	}
}

func TestReasonOfManyNames(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	cliInput(t, "a PYRO:a@localhost:1", "ns", "register", "--from", "-", "--reason", "from a list", "--ns", ns)
	cliInput(t, `{"name":"b","uri":"PYRO:b@localhost:1"}`, "ns", "import", "-", "--reason", "from an export", "--ns", ns)
	history := must(t, "ns", "history", "--ns", ns)
	for _, reason := range []string{"from a list", "from an export"} {
		if !strings.Contains(history, reason) {
			t.Errorf("the history lacks %q:\n%s", reason, history)
		}
	}
}
