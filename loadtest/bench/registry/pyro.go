package main

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

type pyroCluster struct {
	program string
	nodes   spawn.Cluster
}

func (p *pyroCluster) start(ctx context.Context, dir string) error {
	p.nodes = spawn.Cluster{Program: p.program, Dir: dir, Profile: "default"}
	return p.nodes.Start(ctx, size)
}

func (p *pyroCluster) stop() { p.nodes.Stop(syscall.SIGKILL) }

func (p *pyroCluster) addresses() []string { return p.nodes.Addresses() }

func (p *pyroCluster) signal(node int, s syscall.Signal) error { return p.nodes.Signal(node, s) }

func (p *pyroCluster) leader(ctx context.Context) (int, error) {
	c, err := naming.NewClient(p.addresses(), naming.ClientOptions{})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	nodes, err := c.Operator.Nodes(ctx)
	if err != nil {
		return 0, err
	}
	for _, n := range nodes {
		if i := p.nodes.Index(n.PyroAddress); n.Role == naming.RoleLeader && i >= 0 {
			return i, nil
		}
	}
	return 0, errors.New("no leader")
}

func (p *pyroCluster) connect(addresses ...string) (client, error) {
	uri, err := python.ParseURI(value)
	if err != nil {
		return nil, err
	}
	c, err := naming.NewClient(addresses, naming.ClientOptions{})
	return pyroClient{c, uri}, err
}

type pyroClient struct {
	*naming.Client
	uri python.URI
}

func (c pyroClient) put(ctx context.Context, name string) error {
	return c.Register(ctx, name, c.uri, naming.RegisterOptions{})
}

func (c pyroClient) get(ctx context.Context, name string, stale bool) error {
	if stale {
		ctx = naming.WithConsistency(ctx, naming.MaxAge(time.Minute))
	}
	_, err := c.Lookup(ctx, name)
	return err
}
