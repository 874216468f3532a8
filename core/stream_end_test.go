package core

import (
	"context"
	"errors"
	"iter"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// cursor reports when its iterator stops, and when it is closed.
type cursor struct {
	events chan string
	closed chan struct{}
}

func (c *cursor) Unsendable() iter.Seq[any] {
	return func(yield func(any) bool) {
		yield(make(chan int))
		c.events <- "stopped"
	}
}

func (c *cursor) Undeclared(ctx context.Context) any {
	return iter.Seq[int](func(yield func(int) bool) {
		_, hasDeadline := ctx.Deadline()
		for i := 0; i < 5 && !hasDeadline && ctx.Err() == nil && yield(i); i++ {
		}
	})
}

// Await waits until its context has ended, and then until it is closed.
func (c *cursor) Await(ctx context.Context) any {
	return iter.Seq[int](func(func(int) bool) {
		c.events <- "waiting"
		<-ctx.Done()
		<-c.closed
		c.events <- "stopped"
	})
}

func (c *cursor) Close() error {
	c.events <- "closed"
	close(c.closed)
	return nil
}

func serveCursor(t *testing.T, server DaemonOptions, client ProxyOptions) (*Proxy, <-chan string) {
	c := &cursor{make(chan string, 3), make(chan struct{})}
	factory := &expose.Factory{Like: c, Mode: expose.InstancePerCall, New: factoryOf(c)}
	server.StreamLinger = time.Hour
	return proxyFor(t, must(serve(t, server).Register("cursor", factory, expose.Options{})), client), c.events
}

func TestUnsendableItemEndsIteratorAndThenItsInstance(t *testing.T) {
	overEachConnection(t, func(t *testing.T, server DaemonOptions, client ProxyOptions) {
		p, events := serveCursor(t, server, client)
		if _, err := read(t, rawStream(t, p, "unsendable")); !errors.Is(err, python.SerializeError) {
			t.Errorf("got %v, want a SerializeError", err)
		}
		for _, want := range []string{"stopped", "closed"} {
			if got := within(t, events); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

func TestUndeclaredIteratorKeepsItsContext(t *testing.T) {
	overEachConnection(t, func(t *testing.T, server DaemonOptions, client ProxyOptions) {
		p, _ := serveCursor(t, server, client)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var s *Stream
		if err := p.Call(ctx, "undeclared", &s); err != nil {
			t.Fatal(err)
		}
		if items, err := read(t, s); len(items) != 5 {
			t.Errorf("got %v and %v, want 5 items", items, err)
		}
	})
}

func TestCloseWithEndedContextEndsStream(t *testing.T) {
	overEachConnection(t, func(t *testing.T, server DaemonOptions, client ProxyOptions) {
		p, events := serveCursor(t, server, client)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if err := rawStream(t, p, "undeclared").Close(ended); err != nil {
			t.Fatal(err)
		}
		within(t, events)
	})
}

// The loser of a hedged opening hangs up like this.
func TestStreamOfPlainProxyDoesNotLinger(t *testing.T) {
	t.Parallel()
	p, events := serveCursor(t, DaemonOptions{}, ProxyOptions{Plain: true})
	rawStream(t, p, "undeclared")
	p.Close()
	if got := within(t, events); got != "closed" {
		t.Errorf("got %q, want the instance closed", got)
	}
}

func TestWaitingIteratorEndsWithItsReader(t *testing.T) {
	t.Parallel()
	p, events := serveCursor(t, DaemonOptions{}, ProxyOptions{})
	s := rawStream(t, p, "await")
	go s.Next(t.Context(), nil)
	within(t, events)
	p.Close()
	for _, want := range []string{"closed", "stopped"} {
		if got := within(t, events); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestConnectionIsNotReusedAfterUnsendableItem(t *testing.T) {
	t.Parallel()
	p, _ := serveCursor(t, DaemonOptions{}, ProxyOptions{Plain: true})
	read(t, rawStream(t, p, "unsendable"))
	if p.IsConnected() {
		t.Error("the proxy keeps a connection that a stock server would close")
	}
}
