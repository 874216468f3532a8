package interop

import (
	"context"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
)

// TestRightsOfPublishers has two stock programs at an event server, of which each may do something
// else.
func TestRightsOfPublishers(t *testing.T) {
	t.Parallel()
	secret, err := auth.Secret("ann:1", "joe:2")
	if err != nil {
		t.Fatal(err)
	}
	rules := func() (string, uint64) {
		return `rules: [{who: ann, may: [register, publish, subscribe]}, {who: joe, may: ["publish:prices.*", "subscribe:news"]}]`, 1
	}
	eventBroker := broker.New(broker.Options{Guard: acl.NewGuard(rules, acl.GuardOptions{})})
	d := serve(t, core.DaemonOptions{ValidateHandshake: auth.Require(secret)}, func(d *core.Daemon) error {
		_, err := d.Register(events.ObjectID, eventBroker.Servant(), expose.Options{})
		return err
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() { cancel(); running.Wait() })
	running.Go(func() { eventBroker.Run(ctx, broker.NewStandalone(eventBroker.Changes)) })
	runChecks(t, nil, "publishers.py", d.URI(events.ObjectID).String())
}
