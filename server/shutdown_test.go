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

// A listener that passes its result on needs the port of the node that waits for it.
func TestCallbackReachesItsStoppingNode(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	n := newNode(t, single(t))
	stopped := run(ctx, t, n)
	call := func(method string, args ...any) error {
		service := core.NewProxy(n.daemon.URI(events.ObjectID), core.ProxyOptions{})
		defer service.Close()
		return service.Call(t.Context(), method, nil, args...)
	}
	passedOn := make(chan error, 1)
	event := func(context.Context, []any) (any, error) {
		stop()
		time.Sleep(200 * time.Millisecond) // a node that does not wait has closed its port by then
		passedOn <- call("publish", "results", 1)
		return nil, nil
	}

	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener, err := core.NewDaemon(ln, core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	methods := []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: event}}
	uri, err := listener.Register("listener", &expose.Servant{Class: "Listener", Methods: methods}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	go listener.Serve(t.Context())
	for _, err := range []error{
		call("create_topic", "jobs"),
		call("publish", "jobs", 1),
		call("subscribe_durable", "jobs", "workers", python.ProxyState{URI: uri}, "first"),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := <-passedOn; err != nil {
		t.Errorf("the callback could not publish: %v", err)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}
