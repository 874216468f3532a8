package main

import (
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// TestSystemd follows the notifications of a node from its start to its end.
func TestSystemd(t *testing.T) {
	socket, err := net.ListenPacket("unixgram", "") // in the abstract namespace
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(deadline))
	t.Setenv("NOTIFY_SOCKET", socket.LocalAddr().String())
	ctx, stop := context.WithCancel(t.Context())
	args := append(oneNode(t.TempDir()), "--quorum-wait", "10m")
	stopped := make(chan error, 1)
	go func() { stopped <- run(ctx, env.Machine{}, args, strings.NewReader(""), io.Discard, io.Discard) }()
	defer func() {
		stop()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	}()
	next := func() string {
		buf := make([]byte, 1024)
		n, _, err := socket.ReadFrom(buf)
		if err != nil {
			t.Fatal(err)
		}
		return string(buf[:n])
	}
	for _, want := range []string{"READY=1\nSTATUS=not ready: no leader yet", "STATUS=ready"} {
		if got := next(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	stop()
	var got []string
	for len(got) < 2 {
		if state := next(); !strings.HasPrefix(state, "STATUS=") { // on a busy machine readiness may come and go
			got = append(got, state)
		}
	}
	slices.Sort(got)
	if want := []string{"EXTEND_TIMEOUT_USEC=630000000", "STOPPING=1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
