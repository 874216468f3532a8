package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	pyro "github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const group = "worker"

// silenceTimeout is that option of the tuned pyro-cluster.
const silenceTimeout = 300 * time.Millisecond

func servePyro(ctx context.Context, w *worker) error {
	contract := expose.Plain
	if w.config.ReadOnly {
		contract = expose.ReadOnly
	}
	return naming.Serve(ctx, map[string]any{group: w}, naming.ServeOptions{
		Nodes:   w.config.Nodes,
		Address: "127.0.0.1:0",
		Object:  expose.Options{Contracts: map[string]expose.Contract{"work": contract}},
		Group:   &naming.JoinOptions{},
		Ready:   func(uris map[string]pyro.URI) { fmt.Println(servingPrefix + uris[group].String()) },
	})
}

func connectPyro(c config) (caller, error) {
	names, err := naming.NewClient(c.Nodes, naming.ClientOptions{})
	if err != nil {
		return nil, err
	}
	var opts failover.Options
	if c.System == pyroTuned {
		opts = failover.Options{RetryOn: []error{pyro.RuntimeError}, HedgeAfter: seconds(c.HedgeAfter), SilenceTimeout: seconds(c.SilenceTimeout)}
	}
	proxy := failover.New(group, names, opts)
	return func(ctx context.Context) (server int, err error) {
		err = proxy.Call(ctx, "work", &server)
		return server, err
	}, nil
}
