package main

import (
	"context"
	"errors"
	"os"
	"strconv"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/pki"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

const group = "adder"

type pyroAdder struct{ index int64 }

func (s *pyroAdder) Add(_ context.Context, a, b int64) (int64, error) { return a + b + s.index, nil }

// servePyro serves as the README shows.  With keys, it also has metrics and a health check.
func servePyro(ctx context.Context, config serverConfig) error {
	if err := useKeys(config.Keys); err != nil {
		return err
	}
	opts := pc.Options{Nodes: config.Nodes, Adjust: func(all *replica.Options) {
		all.Ready = func(uris map[string]python.URI) { announce(uris[group].String()) }
	}}
	if config.Keys != "" {
		port, claim, err := spawn.ClaimPort()
		if err != nil {
			return err
		}
		defer claim.Close()
		if err := os.Setenv(serveenv.HTTPPort, strconv.Itoa(port)); err != nil {
			return err
		}
		opts.Health = func(context.Context) error { return nil }
	}
	return pc.Serve(ctx, group, &pyroAdder{config.Index}, opts)
}

// useKeys sets the variables from which the root package takes its TLS, or unsets them if there are no keys.
func useKeys(keys pki.Dir) error {
	files := keys.Files(identity)
	paths := map[string]string{"PCLUSTER_TLS_CA": files.CA, "PCLUSTER_TLS_CERT": files.Cert, "PCLUSTER_TLS_KEY": files.Key}
	var errs []error
	for name, path := range paths {
		if keys == "" {
			errs = append(errs, os.Unsetenv(name))
		} else {
			errs = append(errs, os.Setenv(name, path))
		}
	}
	return errors.Join(errs...)
}

type pyroClient struct {
	*pc.Cluster
	proxy *failover.Proxy
}

func connectPyro(ctx context.Context, d *deployment) (client, error) {
	if err := useKeys(d.keys); err != nil {
		return nil, err
	}
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{Nodes: d.nodes.Addresses()})
	if err != nil {
		return nil, err
	}
	return pyroClient{cluster, cluster.Proxy(group)}, nil
}

func (c pyroClient) add(ctx context.Context, a, b int64) (sum int64, err error) {
	err = c.proxy.Call(ctx, "add", &sum, a, b)
	return sum, err
}
