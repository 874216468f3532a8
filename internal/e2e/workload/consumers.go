package workload

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// StartConsumers publishes to a durable topic that a consumer group reads.  Every acknowledged event
// must reach a consumer, at the offset that its publisher was told.
func (c *Clients) StartConsumers() {
	d := c.startTopic("chaos.consumed", 1)
	var got sync.Map                                 // text → offset
	ctx, cancel := context.WithCancel(c.t.Context()) // the consumers outlast the publisher
	var consumers sync.WaitGroup
	stop := func() { cancel(); consumers.Wait() }
	c.t.Cleanup(stop)
	for range 2 {
		consumers.Go(func() { consume(ctx, c.t, c.config, d.topic, &got) })
	}
	c.checks = append(c.checks, func() {
		defer stop()
		for text, offset := range d.acked {
			if !await(2*timeout, func() bool { at, _ := got.Load(text); return at == offset }) {
				c.t.Errorf("consumers: nobody got %q at offset %d", text, offset)
				return
			}
		}
	})
}

func consume(ctx context.Context, t *testing.T, config Config, topic string, got *sync.Map) {
	c := config.Events(t)
	defer c.Close()
	for ok := true; ok; ok = deadline.Sleep(ctx, time.Second) {
		s, err := c.SubscribeDurable(ctx, topic, "group", events.DurableOptions{From: 1, AckWait: 5 * time.Second})
		if err != nil {
			continue
		}
		for e, err := range s.All(ctx) {
			if err != nil {
				break
			}
			var message []byte
			if err := e.Decode(&message); err != nil {
				t.Errorf("consumers: event %d: %v", e.Number, err)
			}
			got.Store(strings.TrimRight(string(message), " "), e.Number)
			_ = s.Ack(ctx, e) // after an error the event comes again
		}
		s.Close()
	}
}
