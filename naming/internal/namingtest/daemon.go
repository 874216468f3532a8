package namingtest

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// Listen returns a daemon on a free loopback port.
func Listen(t *testing.T, opts core.DaemonOptions) *core.Daemon {
	t.Helper()
	d, err := core.Listen(testport.Address(t), opts)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// Serve runs d until the test ends, and closes stopped when it has stopped.
func Serve(t *testing.T, d *core.Daemon, stopped chan struct{}) {
	t.Helper()
	go func() {
		defer close(stopped)
		if err := d.Serve(context.WithoutCancel(t.Context())); err != nil {
			t.Errorf("serve: %v", err)
		}
	}()
	t.Cleanup(func() {
		d.Close()
		<-stopped
	})
}

// URI parses a URI, and panics if it is malformed.
func URI(s string) python.URI {
	u, err := python.ParseURI(s)
	if err != nil {
		panic(err)
	}
	return u
}

// CheckException checks the class and text of an exception.  A star at the end of text matches any
// rest.
func CheckException(t *testing.T, err error, class python.ExceptionClass, text string) {
	t.Helper()
	e, ok := errors.AsType[*python.Exception](err)
	if !ok {
		t.Errorf("got %v, want a %s", err, class)
		return
	}
	start, isStart := strings.CutSuffix(text, "*")
	if e.Class != class || (e.Text() != text && !(isStart && strings.HasPrefix(e.Text(), start))) {
		t.Errorf("got %s %q, want %s %q", e.Class, e.Text(), class, text)
	}
}

// StartResponder runs respond, which is nameserver.Respond, on a free port until the test ends.
func StartResponder(t *testing.T, respond func(context.Context, net.PacketConn, python.URI, func() bool) error, uri python.URI, ready func() bool) *net.UDPAddr {
	t.Helper()
	conn, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(t.Context()))
	stopped, cause := make(chan error, 1), errors.New("the test ends")
	go func() { stopped <- respond(ctx, conn, uri, ready) }()
	t.Cleanup(func() {
		cancel(cause)
		if err := <-stopped; !errors.Is(err, cause) {
			t.Errorf("respond: got %v, want the context's cause", err)
		}
		if err := conn.Close(); err != nil {
			t.Errorf("the connection is the caller's: %v", err)
		}
	})
	return conn.LocalAddr().(*net.UDPAddr)
}
