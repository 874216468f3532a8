package server

import (
	"context"
	"net"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
)

func TestRemoveNodeDuringACallOfItsListener(t *testing.T) {
	t.Parallel()
	staying := startNode(t, single(t))
	leaving := startNode(t, Config{DataDir: t.TempDir(), Profile: cluster.ProfileLAN, Join: []string{staying.RaftAddr()}})

	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	listener, err := core.NewDaemon(ln, core.DaemonOptions{})
	check(t, err)
	serveUntilEnd(t, listener)
	called := make(chan struct{})
	event := func(context.Context, []any) (any, error) {
		close(called)
		<-t.Context().Done()
		return nil, nil
	}
	methods := []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: event}}
	uri, err := listener.Register("listener", &expose.Servant{Class: "Listener", Methods: methods}, expose.Options{})
	check(t, err)
	service := core.NewProxy(leaving.daemon.URI(events.ObjectID), core.ProxyOptions{})
	defer service.Close()
	check(t, service.Call(t.Context(), "subscribe", nil, "t", python.ProxyState{URI: uri}))
	check(t, service.Call(t.Context(), "publish", nil, "t", 1))
	wait(t, called, "the call")

	check(t, clientOf(t, staying, core.ProxyOptions{}).RemoveNode(t.Context(), leaving.ID()))
	wait(t, leaving.done, "the end of the removed node")
}
