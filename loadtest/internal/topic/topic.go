// Package topic is the workload "publish": it publishes to a temporary durable topic, and consumes
// the events through a durable subscription.
//
// What the subscriber receives is the ledger.  Delivery is at least once, so an offset that arrives
// again is only a redelivery.  An event counts as duplicated if it arrives under two offsets.
package topic

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// The bounds of an event's size.
const (
	MinBytes = headerBytes
	MaxBytes = events.MaxEventBytes - 1<<10 // leaves room for the serializer
)

const (
	// The retention bounds the disk space of a long run, and of a topic that a killed generator
	// leaves behind.
	retentionTime  = time.Hour
	retentionBytes = 1 << 30

	ackTimeout = 5 * time.Second
	maxPending = 1000 // unacknowledged events
)

// Topic is a durable topic with one subscriber.
type Topic struct {
	client   *events.Client
	name     string
	timeout  time.Duration
	receipts *receipts
	stop     func() // stops the subscriber, and waits for it
}

// Create creates the topic, and starts its subscriber.  The timeout applies to each request.
func Create(ctx context.Context, client *events.Client, name string, timeout time.Duration) (*Topic, error) {
	t := &Topic{client: client, name: name, timeout: timeout, receipts: newReceipts(), stop: func() {}}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := client.CreateTopic(ctx, name, events.TopicOptions{Keep: retentionTime, MaxBytes: retentionBytes}); err != nil {
		return nil, fmt.Errorf("create the topic %s: %w", name, err)
	}
	sub, err := client.SubscribeDurable(ctx, name, "loadtest", events.DurableOptions{From: 1, AckWait: ackTimeout, Pending: maxPending})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("subscribe to %s: %w", name, err), t.Remove(ctx))
	}
	consuming, stop := context.WithCancel(context.WithoutCancel(ctx))
	received := make(chan events.Event, maxPending) // buffered, so that receiving does not wait for acknowledgements
	var wg sync.WaitGroup
	wg.Go(func() { t.receive(consuming, sub, received) })
	wg.Go(func() { acknowledge(consuming, sub, received) })
	t.stop = func() {
		stop()
		wg.Wait()
		sub.Close()
	}
	return t, nil
}

func (t *Topic) receive(ctx context.Context, sub *events.DurableSubscription, received chan<- events.Event) {
	defer close(received)
	var message []byte
	for e, err := range sub.All(ctx) {
		switch {
		case err != nil:
			t.receipts.fail(err)
			return
		case e.Lost > 0:
			t.receipts.fail(fmt.Errorf("retention dropped %d events before they were delivered", e.Lost))
		}
		if err := e.Decode(&message); err != nil {
			t.receipts.fail(fmt.Errorf("offset %d: %w", e.Number, err))
			return
		}
		t.receipts.add(e.Number, message)
		received <- e
	}
}

func acknowledge(ctx context.Context, sub *events.DurableSubscription, received <-chan events.Event) {
	for e := range received {
		batch := []events.Event{e}
		for range min(len(received), maxPending-1) {
			batch = append(batch, <-received)
		}
		_ = sub.Ack(ctx, batch...) // a failure shows as redeliveries
	}
}

// Publish publishes an event of size bytes, and waits until it is committed.
func (t *Topic) Publish(ctx context.Context, id ledger.ID, size int) error {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	due, _ := traffic.Due(ctx)
	return t.client.Publish(ctx, t.name, t.receipts.message(id, due, size))
}

// Drain waits until the subscriber has received all committed events, and returns their ids and
// the statistics of delivery.  If the subscriber fails or stalls, the ledger ends with an error.
func (t *Topic) Drain(ctx context.Context) (iter.Seq2[ledger.ID, error], *report.Delivery) {
	request, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	if status, err := t.client.TopicStatus(request, t.name); err != nil {
		t.receipts.fail(fmt.Errorf("get the last offset of %s: %w", t.name, err))
	} else {
		t.receipts.await(status.Last, ackTimeout+t.timeout)
	}
	return t.receipts.ledger, t.receipts.delivery()
}

// Remove stops the subscriber and removes the topic, even if ctx has ended.
func (t *Topic) Remove(ctx context.Context) error {
	t.stop()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.timeout)
	defer cancel()
	if _, err := t.client.RemoveTopic(ctx, t.name); err != nil {
		return fmt.Errorf("remove the topic %s: %w", t.name, err)
	}
	return nil
}
