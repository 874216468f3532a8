package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/metrics"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const group = "adder"

type pyroAdder struct{ index int64 }

func (s *pyroAdder) Add(_ context.Context, a, b int64) (int64, error) { return a + b + s.index, nil }

// servePyro serves as docs/go/calls.md#security shows, and adds metrics and a health check.
func servePyro(ctx context.Context, config serverConfig, files *certs.Files) error {
	port, claim, err := spawn.ClaimPort()
	if err != nil {
		return err
	}
	defer claim.Close()
	address := fmt.Sprintf("127.0.0.1:%d", port)

	observer, err := metrics.NewServer(prometheus.NewRegistry(), metrics.Options{})
	if err != nil {
		return err
	}

	return naming.Serve(ctx, map[string]any{group: &pyroAdder{config.Index}}, naming.ServeOptions{
		Nodes:   config.Nodes,
		Client:  naming.ClientOptions{Proxy: core.ProxyOptions{TLSSource: files.Config}},
		Address: address,
		Daemon:  core.DaemonOptions{TLS: files.Server(), Observer: observer},
		Group:   &naming.JoinOptions{},
		Health:  func(context.Context) error { return nil },
		Ready:   func(map[string]python.URI) { announce(address) },
	})
}

type pyroClient struct {
	names *naming.Client
	proxy *failover.Proxy
}

func connectPyro(d *deployment) (client, error) {
	secure := core.ProxyOptions{TLSSource: d.files.Config}
	names, err := naming.NewClient(d.nodes.Addresses(), naming.ClientOptions{Proxy: secure})
	if err != nil {
		return nil, err
	}
	return pyroClient{names, failover.New(group, names, failover.Options{Proxy: secure})}, nil
}

func (c pyroClient) add(ctx context.Context, a, b int64) (sum int64, err error) {
	err = c.proxy.Call(ctx, "add", &sum, a, b)
	return sum, err
}

func (c pyroClient) Close() error { return errors.Join(c.proxy.Close(), c.names.Close()) }
