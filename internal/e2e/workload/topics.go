package workload

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
)

// Topic is the durable topic of [Clients.StartTopic].
const Topic = "chaos.durable"

// retention outlasts every test, so an event that expires is lost.
var retention = events.TopicOptions{Keep: time.Hour}

// durables are the events that were appended to a durable topic.
type durables struct {
	topic string
	mu    sync.Mutex        // guards what follows
	acked map[string]uint64 // offsets of the acknowledged events, keyed by their text
}

// StartTopic creates [Topic], and has clients append to it.
func (c *Clients) StartTopic() { c.enough["durable events"] = c.startTopic(Topic, 2).isEnough }

func (c *Clients) createTopic(topic string) {
	admin := c.config.Events(c.t)
	defer admin.Close()
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	if err := admin.CreateTopic(ctx, topic, retention); err != nil {
		c.t.Fatalf("create a durable topic: %v", err)
	}
}

func (c *Clients) startTopic(topic string, publishers int) *durables {
	c.createTopic(topic)
	d := &durables{topic: topic, acked: map[string]uint64{}}
	c.start(topic, publishers, func(ctx context.Context, t *testing.T, c *client) {
		publisher := c.Events(t)
		defer publisher.Close()
		d.publish(ctx, t, c, publisher, math.MaxInt)
	})
	c.checks = append(c.checks, func() { d.check(c.t, c.config) })
	return d
}

// StartNewTopics has a client create one topic after the other, each with a few events.  So nodes
// always have new files and directories.
func (c *Clients) StartNewTopics() {
	var topics []*durables
	c.start("new topics", 1, func(ctx context.Context, t *testing.T, c *client) {
		publisher := c.Events(t)
		defer publisher.Close()
		for n := 0; c.pause(ctx, 20*time.Millisecond); n++ {
			d := &durables{topic: fmt.Sprint("chaos.new.", n), acked: map[string]uint64{}}
			if c.note(publisher.CreateTopic(ctx, d.topic, retention)) {
				topics = append(topics, d)
				d.publish(ctx, t, c, publisher, 4)
			}
		}
	})
	c.checks = append(c.checks, func() {
		for _, d := range topics {
			d.check(c.t, c.config)
		}
	})
}

// publish appends count new events, or fewer if ctx ends.
func (d *durables) publish(ctx context.Context, t *testing.T, c *client, publisher *events.Client, count int) {
	last := uint64(0)
	for n := 0; n < count && c.pause(ctx, 5*time.Millisecond); n++ {
		text := fmt.Sprintf("client %d event %d", c.id, n)
		padding := 1 + c.random.IntN(20<<c.random.IntN(11)) // up to 20 KiB
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		offset, err := publisher.Append(call, d.topic, events.NewEvent{Message: fmt.Appendf(nil, "%s%*s", text, padding, "")})
		cancel()
		if !c.note(err) {
			continue
		}
		if offset <= last {
			t.Errorf("%s: %s got offset %d, the one before it got %d", d.topic, text, offset, last)
		}
		last = offset
		d.mu.Lock()
		d.acked[text] = offset
		d.mu.Unlock()
	}
}

// isEnough reports whether there are enough acknowledged events to check.
func (d *durables) isEnough() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.acked) >= 100
}

// check checks that all nodes have the same events, and among them once each one that was
// acknowledged, with the number that its publisher was told.
func (d *durables) check(t *testing.T, c Config) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	var first map[uint64]string
	for _, address := range c.Nodes {
		got := ReadTopic(t, c.at(address), d.topic)
		numbers := map[string]uint64{}
		for number, text := range got {
			if other, twice := numbers[text]; twice {
				t.Errorf("durable: at %s %s is there twice, as event %d and %d", address, text, other, number)
			}
			numbers[text] = number
			if first != nil && first[number] != text {
				t.Errorf("durable: event %d is %q at %s, and %q at %s", number, text, address, first[number], c.Nodes[0])
			}
		}
		missing := 0
		for text, number := range d.acked {
			if numbers[text] != number {
				missing++
			}
		}
		if missing > 0 {
			t.Errorf("durable: %s misses %d of %d acknowledged events of %s", address, missing, len(d.acked), d.topic)
		}
		if first == nil {
			first = got
		}
	}
}

// ReadTopic returns the texts of a topic's events, by their offsets.
func ReadTopic(t *testing.T, config Config, topic string) map[uint64]string {
	t.Helper()
	c, address := config.Events(t), config.Nodes
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
	defer cancel()
	status, err := c.TopicStatus(ctx, topic)
	if err != nil {
		t.Fatalf("durable: status at %s: %v", address, err)
	}
	got := map[uint64]string{}
	for next := status.First; next <= status.Last; {
		list, err := c.Read(ctx, topic, next)
		if err != nil {
			t.Fatalf("durable: read %s from %d of %d at %s: %v", topic, next, status.Last, address, err)
		}
		for _, e := range list {
			var message []byte
			if err := e.Decode(&message); err != nil || e.Number != next {
				t.Fatalf("durable: event %d at %s: %v, want event %d", e.Number, address, err, next)
			}
			got[next] = strings.TrimRight(string(message), " ")
			next++
		}
	}
	return got
}
