package broker_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// passOn publishes an event to the topic t, and requires that it is the subscriber's next one.
func passOn(t *testing.T, from *events.Client, to *events.Subscription, message string) {
	t.Helper()
	if err := from.Publish(t.Context(), "t", message); err != nil {
		t.Fatal(err)
	}
	if got := next(t, to, new(int)); got != message {
		t.Fatalf("got %.20v, want %.20v", got, message)
	}
}

var topicT = events.SubscribeOptions{Topics: []string{"t"}}

func TestClientsLeaveCutOffNode(t *testing.T) {
	t.Parallel()
	for _, isStrandedFirst := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := broker.NewFakeCluster(t, "a", "b")
			b, _ := c.Node("b").Serve()
			publisher := newTestClient(t, c.Net, "a:9090", b)
			subscriber := mustSubscribe(t, newTestClient(t, c.Net, "a:9090", b), topicT)
			passOn(t, publisher, subscriber, "both are at b")

			c.Node("b").SetSilent(true)
			if isStrandedFirst {
				for range 3 {
					time.Sleep(4 * time.Second)
					passOn(t, publisher, subscriber, "b is better than nothing")
				}
			}
			a, _ := c.Node("a").Serve()
			waiting, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			for range subscriber.All(waiting) { // it yields the reports of losses
			}
			healthy := newTestClient(t, c.Net, a)
			passOn(t, healthy, subscriber, "the subscriber has moved")
			passOn(t, publisher, mustSubscribe(t, healthy, topicT), "the publisher has moved")
		})
	}
}

func TestSubscriberHearsRebuiltCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var clusters []*broker.FakeCluster
		for _, id := range []string{"old", "new"} {
			c := broker.NewFakeCluster(t, "a")
			c.Apply(fsm.Command{Kind: fsm.KindInit, ClusterID: id})
			c.Node("a").MustCall("create_topic", "t")
			clusters = append(clusters, c)
		}
		network := clusters[0].Net
		address, cut := clusters[0].Node("a").Serve()
		client := newTestClient(t, network, address)
		subscriber := mustSubscribe(t, client, topicT)
		passOn(t, client, subscriber, "offset 1")
		cut()
		network.Serve(address, clusters[1].Node("a").Broker.Servant())
		time.Sleep(5 * time.Second)
		passOn(t, client, subscriber, "offset 1 again")
	})
}

// slowConn receives 20 kB a second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 1000)])
	if n == 1000 {
		time.Sleep(50 * time.Millisecond)
	}
	return n, err
}

func TestLargeEventsCrossSlowLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := broker.NewFakeCluster(t, "a")
		a, _ := c.Node("a").Serve()
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := c.Net.Dial(ctx, network, address)
			return slowConn{conn}, err
		}
		client, err := events.NewClient([]string{a}, events.ClientOptions{Proxy: core.ProxyOptions{Dial: dial}})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		c.Node("a").MustCall("create_topic", "t")
		passOn(t, client, mustSubscribe(t, client, topicT), string(make([]byte, 120_000)))

		for _, ackWait := range []time.Duration{9 * time.Second, time.Second} {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			worker, err := client.SubscribeDurable(ctx, "t", ackWait.String(), events.DurableOptions{From: 1, AckWait: ackWait})
			if err != nil {
				t.Fatal(err)
			}
			defer worker.Close()
			if job, err := worker.Next(ctx); err != nil || job.Attempt != 1 {
				t.Errorf("AckWait %v: got attempt %d and %v, want the job", ackWait, job.Attempt, err)
			}
		}
	})
}
