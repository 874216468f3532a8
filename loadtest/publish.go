package loadtest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/topic"
)

// defaultEventBytes is the size of an event if the workload names none.
const defaultEventBytes = 128

// eventService is the implicit target of the workload publish.
const eventService = "PYRONAME:" + events.ObjectID

// publishes reports whether the load goes to a durable topic.
func (c *Config) publishes() bool {
	return slices.ContainsFunc(c.works, func(w Work) bool { return w.Kind == workPublish })
}

// checkPublish refuses settings that the workload publish would ignore.
func (c *Config) checkPublish() error {
	if !c.publishes() {
		return nil
	}
	var errs []error
	for _, setting := range []struct {
		name  string
		given bool
	}{
		{"other workloads", slices.ContainsFunc(c.works, func(w Work) bool { return w.Kind != workPublish })},
		{"a TARGET: it creates a topic on the nodes of --ns", c.Target != ""},
		{"a replicated counter", c.replicated()},
		{"network faults without --spawn", c.Spawn == "" && c.linkFaults()},
		{"faults of object servers: target leader, follower or nodes", c.serverFaults()},
		{"Python clients", c.pythonClients()},
		{"--contract", c.Contract != contractPlain},
		{"--via-router", c.ViaRouter},
		{"--pick", c.Pick != ""},
		{"--no-hedging", c.NoHedging},
		{"--connections", c.Connections != 0},
		{"--serializer", c.Serializer != ""},
	} {
		if setting.given {
			errs = append(errs, fmt.Errorf("--work publish cannot be combined with %s", setting.name))
		}
	}
	return errors.Join(errs...)
}

// serverFaults reports whether a fault selects object servers by their role.
func (c *Config) serverFaults() bool {
	for _, f := range c.faults {
		if f.Target == targetReplica || f.Target == targetReplicas || f.Target == targetPrimary {
			return true
		}
	}
	return false
}

func (r *run) createTopic(ctx context.Context, nodes []string) (err error) {
	if r.events, err = events.NewClient(nodes, events.ClientOptions{Proxy: r.cfg.Nodes, SilenceTimeout: r.cfg.Silence}); err != nil {
		return err
	}
	r.topic, err = topic.Create(ctx, r.events, namePrefix(r.id)+"events", r.cfg.Timeout)
	return err
}

// removeTopic removes the run's topic, if it still has one.
func (r *run) removeTopic(ctx context.Context) error {
	t := r.topic
	if t == nil {
		return nil
	}
	r.topic = nil
	return t.Remove(ctx)
}

func makePublish(w Work, on endpoints) func(context.Context, ledger.ID) error {
	return func(ctx context.Context, id ledger.ID) error { return on.topic.Publish(ctx, id, w.Size) }
}
