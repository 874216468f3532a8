package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
)

const (
	durableTopic = "chaos.durable"
	durableKeep  = 10 * time.Minute // a segment is a sixteenth of that
)

// durables are the events that were appended to a durable topic.
type durables struct {
	mu    sync.Mutex        // guards what follows
	acked map[string]uint64 // the numbers of those that were acknowledged, by their texts
}

func connectEvents(t *testing.T, addresses ...string) *events.Client {
	t.Helper()
	c, err := events.NewClient(addresses, events.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// newDurables creates the topic, so that the first fault can count on it.
func newDurables(t *testing.T, addresses []string) *durables {
	t.Helper()
	c := connectEvents(t, addresses...)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), chaosPatience)
	defer cancel()
	if err := c.CreateTopic(ctx, durableTopic, events.TopicOptions{Keep: durableKeep}); err != nil {
		t.Fatalf("create a durable topic: %v", err)
	}
	return &durables{acked: map[string]uint64{}}
}

// run appends one new event after the other until ctx ends.
func (d *durables) run(ctx context.Context, t *testing.T, client int, addresses []string, random *rand.Rand) {
	c := connectEvents(t, addresses...)
	defer c.Close()
	pace := time.NewTicker(5 * time.Millisecond)
	defer pace.Stop()
	last := uint64(0)
	for n := 1; ctx.Err() == nil; n++ {
		text := fmt.Sprintf("client %d event %d", client, n)
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), chaosPatience)
		number, err := c.Append(call, durableTopic, events.NewEvent{Message: fmt.Appendf(nil, "%s%*s", text, 1+random.IntN(20<<10), "")})
		if cancel(); err == nil {
			if number <= last {
				t.Errorf("durable: %s got number %d, the one before it got %d", text, number, last)
			}
			last = number
			d.mu.Lock()
			d.acked[text] = number
			d.mu.Unlock()
		}
		<-pace.C
	}
}

// isEnough reports whether there are enough acknowledged events to judge.
func (d *durables) isEnough() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.acked) >= 100
}

// judge checks that all nodes have the same events, and among them once each one that was
// acknowledged, with the number that its publisher was told.
func (d *durables) judge(t *testing.T, c *spawn.Cluster) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	var first map[uint64]string
	for _, address := range c.Addresses() {
		got, oldest := readDurables(t, address, durableTopic)
		numbers := map[string]uint64{}
		for number, text := range got {
			if other, twice := numbers[text]; twice {
				t.Errorf("durable: at %s %s is there twice, as event %d and %d", address, text, other, number)
			}
			numbers[text] = number
			if first != nil && first[number] != text {
				t.Errorf("durable: event %d is %q at %s, and %q at %s", number, text, address, first[number], c.Addresses()[0])
			}
		}
		missing := 0
		for text, number := range d.acked {
			if number >= oldest && numbers[text] != number {
				missing++
			}
		}
		if missing > 0 {
			t.Errorf("durable: %s misses %d of %d acknowledged events", address, missing, len(d.acked))
		}
		if first == nil {
			first = got
			t.Logf("durable: %d events acknowledged, %d there", len(d.acked), len(got))
		}
	}
}

// readDurables returns the texts of the events that a node has, by their numbers, and the oldest
// number.
func readDurables(t *testing.T, address, topic string) (got map[uint64]string, oldest uint64) {
	t.Helper()
	c := connectEvents(t, address)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*chaosPatience)
	defer cancel()
	status, err := c.TopicStatus(ctx, topic)
	if err != nil {
		t.Fatalf("durable: status at %s: %v", address, err)
	}
	got = map[uint64]string{}
	for next := status.First; next <= status.Last; {
		list, err := c.Read(ctx, topic, next)
		if err != nil {
			t.Fatalf("durable: read from %d of %d at %s: %v", next, status.Last, address, err)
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
	return got, status.First
}
