package main

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/otlp"
)

// demoGroup is the object group that dev serves.
const demoGroup = "jokegen"

// jokes is one replica of the demo object, the one of Pyro's own tutorial.
type jokes struct {
	replica string
	told    atomic.Int64
}

// Joke tells a joke about name.
func (j *jokes) Joke(name string) string {
	n := j.told.Add(1)
	return fmt.Sprintf("%s walks into a cluster and asks for the leader. \"Which one?\" say two of three nodes: \"we agreed on a new one.\" (%s, joke %d)",
		name, j.replica, n)
}

// Who tells which replica answers.
func (j *jokes) Who() string { return j.replica }

// newReplica returns a daemon that serves the demo object on a free port of this machine.
func newReplica(id string, t *otlp.Traces) (*core.Daemon, python.URI, error) {
	d, err := core.Listen("localhost:0", core.DaemonOptions{Advertise: "localhost"})
	if err != nil {
		return nil, python.URI{}, err
	}
	uri, err := d.Register(demoGroup, &jokes{replica: id}, expose.Options{
		Params: map[string][]string{"joke": {"name"}},
		Docs:   map[string]string{"joke": "Tells a joke about somebody.", "who": "Tells which replica answers."},
		// The methods are idempotent, so a call whose reply was lost is retried at another replica.
		Contracts: map[string]expose.Contract{"joke": expose.Idempotent, "who": expose.ReadOnly},
		Intercept: t.Serve(),
	})
	if err != nil {
		d.Close()
		return nil, python.URI{}, err
	}
	return d, uri, nil
}

// checkNode looks the demo group up at one node and calls the resulting URI, as a stock Pyro5
// program does.
func checkNode(ctx context.Context, e *env.Env, address string) error {
	c, err := e.ClientOf([]string{address})
	if err != nil {
		return err
	}
	defer c.Close()
	entry, err := c.Lookup(ctx, demoGroup)
	if err != nil {
		return fmt.Errorf("look up %s at %s: %w", demoGroup, address, err)
	}
	p := core.NewProxy(entry.URI, core.ProxyOptions{})
	defer p.Close()
	var joke string
	if err := p.Call(ctx, "joke", &joke, "Irmen"); err != nil {
		return fmt.Errorf("call %s: %w", entry.URI, err)
	}
	return nil
}
