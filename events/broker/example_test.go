package broker_test

import (
	"context"
	"fmt"
	"log"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
)

// A program serves its own event service, in memory, and uses it.
func Example() {
	daemon, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		log.Fatal(err)
	}
	b := broker.New(broker.Options{})
	if _, err := daemon.Register(broker.ObjectID, b.Servant(), expose.Options{}); err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { b.Run(ctx, broker.NewStandalone(b.Changes)) })
	running.Go(func() { daemon.Serve(ctx) })
	defer running.Wait()
	defer stop()

	c, err := events.NewClient([]string{daemon.Addr().String()}, events.ClientOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	sub, err := c.Subscribe(ctx, events.SubscribeOptions{Topics: []string{"prices.>"}})
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Publish(ctx, "prices.eur", 1.08); err != nil {
		log.Fatal(err)
	}
	e, err := sub.Next(ctx)
	if err != nil {
		log.Fatal(err)
	}
	var price float64
	if err := e.Decode(&price); err != nil {
		log.Fatal(err)
	}
	fmt.Println(e.Topic, price)
	// Output: prices.eur 1.08
}
