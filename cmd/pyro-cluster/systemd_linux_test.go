package main

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// TestSystemd follows the notifications of a node from its start to its end.
func TestSystemd(t *testing.T) {
	t.Parallel()
	socket, err := net.ListenPacket("unixgram", "") // in the abstract namespace
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(deadline))
	env := environment{variables: map[string]string{"NOTIFY_SOCKET": socket.LocalAddr().String()}}
	ctx, stop := context.WithCancel(t.Context())
	args, stopped := oneNode(t.TempDir()), make(chan error, 1)
	go func() { stopped <- run(ctx, env, args, strings.NewReader(""), io.Discard, io.Discard) }()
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
	got := next()
	for strings.HasPrefix(got, "STATUS=") { // on a busy machine readiness may come and go
		got = next()
	}
	if got != "STOPPING=1" {
		t.Errorf("got %q, want STOPPING=1", got)
	}
}
