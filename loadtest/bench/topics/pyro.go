package main

import (
	"context"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// pyroCluster is this project.  Its nodes have the default settings.
type pyroCluster struct {
	program string
	nodes   *spawn.Cluster
}

func (p *pyroCluster) start(ctx context.Context, dir string) (func(), error) {
	p.nodes = &spawn.Cluster{Program: p.program, Dir: dir, Profile: "default"}
	stop := func() { p.nodes.Stop(syscall.SIGKILL) }
	err := p.nodes.Start(ctx, 3)
	if err == nil {
		var c *events.Client
		if c, err = p.client(); err == nil {
			defer c.Close()
			err = c.CreateTopic(ctx, "bench", events.TopicOptions{MaxBytes: 1 << 30})
		}
	}
	if err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

func (p *pyroCluster) client() (*events.Client, error) {
	return events.NewClient(p.nodes.Addresses(), events.ClientOptions{})
}

func (p *pyroCluster) publisher(context.Context) (func(context.Context, []byte) error, func(), error) {
	c, err := p.client()
	if err != nil {
		return nil, nil, err
	}
	publish := func(ctx context.Context, b []byte) error {
		if len(b) < events.MaxEventBytes/2 {
			return c.Publish(ctx, "bench", b)
		}
		_, err := c.Append(ctx, "bench", events.NewEvent{Message: b})
		return err
	}
	return publish, func() { c.Close() }, nil
}

func (p *pyroCluster) subscriber(ctx context.Context, durable bool, event func([]byte)) error {
	c, err := p.client()
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { c.Close() })
	var b []byte // Decode reuses it, as the peer's client gives its subscriber no copy either
	decode := func(e events.Event) {
		if e.Decode(&b) == nil {
			event(b)
		}
	}
	if durable {
		s, err := c.SubscribeDurable(ctx, "bench", "subscriber", events.DurableOptions{From: events.FromNew})
		if err != nil {
			return err
		}
		go func() {
			for e, err := range s.All(ctx) {
				if err != nil {
					return
				}
				decode(e)
				go s.Ack(ctx, e)
			}
		}()
		return nil
	}
	status, err := c.TopicStatus(ctx, "bench")
	if err != nil {
		return err
	}
	go func() {
		for next := status.Last + 1; ; {
			list, err := c.Read(ctx, "bench", next)
			if err != nil {
				return
			}
			for _, e := range list {
				decode(e)
				next = e.Number + 1
			}
		}
	}()
	return nil
}
