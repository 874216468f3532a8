package server

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
)

// serveListener serves a stock listener, whose method event calls onEvent.
func serveListener(t *testing.T, onEvent func()) python.ProxyState {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	d, err := core.NewDaemon(ln, core.DaemonOptions{})
	check(t, err)
	event := func(context.Context, []any) (any, error) {
		onEvent()
		return nil, nil
	}
	methods := []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: event}}
	uri, err := d.Register("listener", &expose.Servant{Class: "Listener", Methods: methods}, expose.Options{})
	check(t, err)
	serveUntilEnd(t, d)
	return python.ProxyState{URI: uri}
}

func callEvents(t *testing.T, n *Node, method string, args ...any) {
	t.Helper()
	service := core.NewProxy(n.daemon.URI(events.ObjectID), core.ProxyOptions{})
	defer service.Close()
	check(t, service.Call(t.Context(), method, nil, args...))
}

func TestRemovedNodeDeliversItsQueuedEvents(t *testing.T) {
	t.Parallel()
	const count = 20
	first := startNode(t, single(t))
	cfg := single(t)
	cfg.Expect, cfg.Join = 0, []string{first.RaftAddr()}
	second := startNode(t, cfg)

	got := make(chan struct{}, count)
	callEvents(t, second, "subscribe", "prices", serveListener(t, func() {
		time.Sleep(100 * time.Millisecond) // so that most events are still queued when the removal begins
		got <- struct{}{}
	}))
	for i := range count {
		callEvents(t, second, "publish", "prices", i)
	}
	check(t, clientOf(t, first, core.ProxyOptions{}).RemoveNode(t.Context(), second.ID()))
	for range count {
		wait(t, got, "a queued event")
	}
}
