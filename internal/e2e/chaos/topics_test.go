package chaos

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

const ackedTopic = "chaos.durable"

// maxBacklog is how many events the publishers may be ahead of the slowest subscription.  Subscribers
// commit each acknowledgement by itself, so on a slow disk they would fall behind without bound.
const maxBacklog = 100

// durableName says in the environment of the test's own program that it is a member of a durable
// subscription.
const durableName = "CHAOS_EVENTS_DURABLE"

// delivery is an event that a subscriber got.
type delivery struct {
	Number uint64 `json:"number"`
	Value  string `json:"value"`
	// Acked says that this line tells of an acknowledgement, not of an event.
	Acked bool `json:"acked"`
	at    time.Time
}

// eventLedger has what publishers and subscribers of a durable topic saw.
type eventLedger struct {
	mu        sync.Mutex
	published map[string]core.CallOutcome
	seen      map[string][]delivery // by subscriber
	newest    map[string]uint64     // number of the latest event, by subscription
}

// newEventLedger is told the subscriptions, so that awaitNews waits for those that have got nothing
// yet.
func newEventLedger(subscriptions ...string) *eventLedger {
	l := &eventLedger{published: map[string]core.CallOutcome{}, seen: map[string][]delivery{}, newest: map[string]uint64{}}
	for _, s := range subscriptions {
		l.newest[s] = 0
	}
	return l
}

func (l *eventLedger) note(subscriber, subscription string, d delivery) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d.at = time.Now()
	l.seen[subscriber] = append(l.seen[subscriber], d)
	l.newest[subscription] = max(l.newest[subscription], d.Number)
}

func (l *eventLedger) publish(value string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.published[value] = core.OutcomeOf(err)
}

// isBacklogged reports whether a subscription is far behind the event with the number head.
func (l *eventLedger) isBacklogged(head uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Min(slices.Collect(maps.Values(l.newest)))+maxBacklog < head
}

// isEnough reports whether there are enough acknowledged events to evaluate.
func (l *eventLedger) isEnough() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	acked := 0
	for _, outcome := range l.published {
		if outcome == core.CallOK {
			acked++
		}
	}
	return acked >= 200
}

// awaitNews returns when all subscriptions have got an event that is published from now on.
func (l *eventLedger) awaitNews(t *testing.T, c *events.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), chaosTimeout)
	defer cancel()
	n, err := c.Append(ctx, ackedTopic, events.NewEvent{Message: "mark"})
	if err != nil {
		t.Fatal(err)
	}
	for tick := time.NewTicker(5 * time.Millisecond); ; {
		l.mu.Lock()
		behind := ""
		for s, newest := range l.newest {
			if newest < n {
				behind = s
			}
		}
		l.mu.Unlock()
		if behind == "" {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("%s has not got event %d within %v", behind, n, chaosTimeout)
		}
	}
}

// subscribe gets events and acknowledges them until ctx ends, and does so as several subscribers,
// one after the other.
func (l *eventLedger) subscribe(ctx context.Context, t *testing.T, c *events.Client, who, name string) {
	for ctx.Err() == nil {
		s, err := c.SubscribeDurable(ctx, ackedTopic, name, events.DurableOptions{From: 1, AckWait: 5 * time.Second})
		if err != nil {
			if ctx.Err() == nil {
				t.Errorf("%s: %v", who, err)
			}
			return
		}
		for range 200 {
			e, err := s.Next(ctx)
			if err != nil {
				break
			}
			d := delivery{Number: e.Number}
			if err := e.Decode(&d.Value); err != nil {
				t.Errorf("%s: %v", who, err)
			}
			l.note(who, name, d)
			if err := s.Ack(ctx, e); err == nil {
				d.Acked = true
				l.note(who, name, d)
			}
		}
		s.Close()
	}
}

// runDurableSubscriber is a program that does the same, and writes what it sees to file descriptor
// 3.
func runDurableSubscriber(ctx context.Context) error {
	c, err := events.NewClient([]string{os.Getenv(subscriberNode)}, events.ClientOptions{})
	if err != nil {
		return err
	}
	defer c.Close()
	s, err := c.SubscribeDurable(ctx, ackedTopic, os.Getenv(durableName), events.DurableOptions{From: 1, AckWait: 5 * time.Second})
	if err != nil {
		return err
	}
	fmt.Println("subscribed")
	out := json.NewEncoder(os.NewFile(3, "events"))
	for e, err := range s.All(ctx) {
		if err != nil {
			return err
		}
		d := delivery{Number: e.Number}
		if err := errors.Join(e.Decode(&d.Value), out.Encode(d)); err != nil {
			return err
		}
		if err := s.Ack(ctx, e); err != nil {
			return err
		}
		d.Acked = true
		if err := out.Encode(d); err != nil {
			return err
		}
	}
	return nil
}

// start starts a program that subscribes.
func (l *eventLedger) start(t *testing.T, who, name string, cmd *exec.Cmd) *spawn.Process {
	t.Helper()
	lines, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.ExtraFiles = []*os.File{out}
	p, err := spawn.Start(who, cmd)
	out.Close()
	if err != nil {
		t.Fatal(err)
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		defer lines.Close()
		for scanner := bufio.NewScanner(lines); scanner.Scan(); {
			var d delivery
			if err := json.Unmarshal(scanner.Bytes(), &d); err == nil { // the last line may be cut
				l.note(who, name, d)
			}
		}
	})
	t.Cleanup(func() {
		p.End(syscall.SIGKILL)
		reading.Wait()
		if t.Failed() {
			t.Logf("%s:\n%s", who, p.Tail())
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), chaosTimeout)
	defer cancel()
	if _, err := p.Line(ctx, "subscribed"); err != nil {
		t.Fatal(err)
	}
	return p
}

// TestDurableSubscriptions has publishers and subscribers of a durable topic while the leader is
// killed, paused and stopped, and subscribers as well. Nothing that was acknowledged is lost, all
// see one order, and nothing that was acknowledged comes again.
func TestDurableSubscriptions(t *testing.T) {
	t.Parallel()
	w, publishing, following := startEventTestbed(t)
	c := w.client(t, w.Addresses()...)
	ns := connect(t, w.Addresses())
	defer ns.Close()
	if err := c.CreateTopic(t.Context(), ackedTopic, events.TopicOptions{}); err != nil {
		t.Fatal(err)
	}
	l := newEventLedger("alone", "group", "callback")
	var publishers sync.WaitGroup
	var head atomic.Uint64 // number of the latest event that was appended
	publish := func(name string, f func(ctx context.Context, value string) error) {
		publishers.Add(1)
		w.running.Go(func() {
			defer publishers.Done()
			for i := 0; publishing.Err() == nil; i++ {
				if l.isBacklogged(head.Load()) {
					time.Sleep(publishPause)
					continue
				}
				value := fmt.Sprint(name, i)
				ctx, cancel := context.WithTimeout(context.WithoutCancel(publishing), chaosTimeout)
				l.publish(value, f(ctx, value))
				cancel()
				time.Sleep(4 * publishPause)
			}
		})
	}
	publish("append", func(ctx context.Context, value string) error {
		n, err := c.Append(ctx, ackedTopic, events.NewEvent{Message: value})
		if err == nil {
			head.Store(n)
		}
		return err
	})
	publisher := w.client(t, w.Addresses()...)
	publish("publish", func(ctx context.Context, value string) error { return publisher.Publish(ctx, ackedTopic, value) })

	for _, who := range []string{"alone", "group 1", "group 2"} {
		w.running.Go(func() { l.subscribe(following, t, w.client(t, w.Addresses()...), who, who[:5]) })
	}
	member := func(n int) *spawn.Process {
		child := exec.Command(os.Args[0])
		child.Env = append(os.Environ(), subscriberNode+"="+w.Addresses()[0], durableName+"=group", "GORACE=atexit_sleep_ms=0")
		return l.start(t, fmt.Sprintf("group program %d", n), "group", child)
	}
	program := member(0)
	l.start(t, "callback", "callback", pythonCommand(t, "testdata/durable_subscriber.py", w.Addresses()[0], ackedTopic, "callback"))
	l.awaitNews(t, c)

	faults := 0
	fault := func(name string, f func(leader int)) {
		faults++
		began := time.Now()
		f(leaderIndex(t, w.Cluster, ns, -1))
		l.awaitNews(t, c)
		t.Logf("%s: all had news after %v", name, time.Since(began).Round(time.Millisecond))
	}
	for round := range 3 {
		fault("leader killed", func(leader int) {
			if err := w.Kill(leader); err != nil {
				t.Fatal(err)
			}
			l.awaitNews(t, c)
			w.restart(t, leader)
		})
		fault("subscriber killed", func(int) {
			if err := program.End(syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			program = member(round + 1)
		})
		fault("leader paused", func(leader int) {
			if err := w.Signal(leader, syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			l.awaitNews(t, c)
			if err := w.Signal(leader, syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
		})
		fault("subscriber paused", func(int) {
			if err := program.Signal(syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			l.awaitNews(t, c)
			if err := program.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
		})
		fault("leader stopped", func(leader int) {
			if err := w.End(leader, syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			l.awaitNews(t, c)
			w.restart(t, leader)
		})
	}
	eventually(t, "enough events to judge", l.isEnough)
	w.stop()
	publishers.Wait() // or an event could come after the subscribers have ended
	l.awaitNews(t, c)
	l.awaitAcked(t, c)
	w.follow()
	w.running.Wait()
	l.evaluate(t, c, faults)
}

// awaitAcked returns when nothing is left to deliver.
func (l *eventLedger) awaitAcked(t *testing.T, c *events.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), chaosTimeout)
	defer cancel()
	for {
		s, err := c.TopicStatus(ctx, ackedTopic)
		if err != nil {
			t.Fatalf("%+v: %v", s, err)
		}
		pending := uint64(0)
		for _, x := range s.Subscriptions {
			pending += x.Pending + x.Waiting
		}
		if pending == 0 {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// evaluate compares what everybody saw with what the topic has.
func (l *eventLedger) evaluate(t *testing.T, c *events.Client, faults int) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	topic, places := map[uint64]string{}, map[string]uint64{}
	for e, err := range c.Replay(t.Context(), ackedTopic, 1) {
		if err != nil {
			t.Fatal(err)
		}
		var value string
		if err := e.Decode(&value); err != nil {
			t.Fatal(err)
		}
		if other := places[value]; other != 0 && value != "mark" {
			t.Errorf("%s is event %d and %d", value, other, e.Number)
		}
		topic[e.Number], places[value] = value, e.Number
	}
	outcomes := map[core.CallOutcome]int{}
	for value, outcome := range l.published {
		outcomes[outcome]++
		if there := places[value] != 0; outcome == core.CallOK && !there {
			t.Errorf("%s was acknowledged and is lost", value)
		} else if outcome == core.CallNotExecuted && there {
			t.Errorf("%s was refused and is there", value)
		}
	}
	t.Logf("%d events; publishing: %v", len(topic), outcomes)
	got := map[string]map[uint64]bool{}
	for who, deliveries := range l.seen {
		subscription := who[:min(len(who), 5)]
		if got[subscription] == nil {
			got[subscription] = map[uint64]bool{}
		}
		l.evaluateOne(t, who, deliveries, topic, got[subscription], faults)
	}
	for subscription, numbers := range got {
		if len(numbers) != len(topic) {
			t.Errorf("%s got %d events, want all %d", subscription, len(numbers), len(topic))
		}
	}
}

// evaluateOne evaluates a subscriber, and adds the events it got.
func (l *eventLedger) evaluateOne(t *testing.T, who string, deliveries []delivery, topic map[uint64]string, got map[uint64]bool, faults int) {
	acked, seen, newest, again := map[uint64]bool{}, map[uint64]bool{}, uint64(0), 0
	for _, d := range deliveries {
		switch {
		case d.Acked:
			acked[d.Number] = true
			continue
		case topic[d.Number] != d.Value:
			t.Errorf("%s: event %d is %q, want %q as in the topic", who, d.Number, d.Value, topic[d.Number])
		case acked[d.Number]:
			t.Errorf("%s: event %d came again after it was acknowledged", who, d.Number)
		case seen[d.Number]:
			again++
		case d.Number < newest && who == "alone":
			t.Errorf("%s: event %d came after %d", who, d.Number, newest)
		}
		seen[d.Number], got[d.Number] = true, true
		newest = max(newest, d.Number)
	}
	t.Logf("%s: %d events, %d of them again before they were acknowledged", who, len(seen), again)
	if who == "callback" && again > 20*faults { // as docs/pyro/services.md says
		t.Errorf("%s: got %d events again, want 20 at most for each of %d faults", who, again, faults)
	}
}
