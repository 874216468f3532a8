package simulation

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// groupServer is a program with naming.Serve.
type groupServer struct {
	uri     python.URI
	sockets *simnet.Process
	stop    func() // shuts it down gracefully, and waits for that
}

// serve returns a server that has joined its group, and that stops with the test.
func (w *testbed) serve(ip, name string, object any, opts naming.ServeOptions) *groupServer {
	s := &groupServer{sockets: w.net.Start(ip)}
	ready := make(chan python.URI, 1)
	opts.Address, opts.Nodes = ip+":0", w.config.Nodes
	opts.Client.Proxy.Dial, opts.Client.Logger = s.sockets.Dial, w.log.With("server", ip)
	opts.Ready = func(uris map[string]python.URI) { ready <- uris[name] }

	ctx, cancel := context.WithCancel(host.With(context.Background(), &host.Simulated{Listen: s.sockets.Listen}))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err := naming.Serve(ctx, map[string]any{name: object}, opts)
		w.log.Info("server ended", "server", ip, "err", err)
	}()
	s.stop = func() {
		cancel()
		<-ended
	}
	w.t.Cleanup(s.stop)
	select {
	case s.uri = <-ready:
	case <-ended:
		w.t.Fatalf("the server at %s has not started", ip)
	}
	return s
}

// namesAt returns a client of the name server for a program on a host.
func (w *testbed) namesAt(ip string) *naming.Client {
	ns, err := naming.NewClient(w.config.Nodes, naming.ClientOptions{Proxy: core.ProxyOptions{Dial: w.net.Start(ip).Dial}})
	w.must("new client", err)
	w.t.Cleanup(func() { ns.Close() })
	return ns
}

// background runs a program until stop is called, or the test ends.
func (w *testbed) background(run func(ctx context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	w.t.Cleanup(stop)
	return stop
}

// eventually ends the test unless f succeeds within recoveryTimeout.
func (w *testbed) eventually(what string, f func(ctx context.Context) error) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), recoveryTimeout)
	defer cancel()
	w.must(what, retry(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		return f(ctx)
	}))
}
