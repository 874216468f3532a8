package webui

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	pyroevents "github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/metrics"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestTraffic counts calls by the metrics of a node, and reads them back.
func TestTraffic(t *testing.T) {
	t.Parallel()
	traffic, reg := NewTraffic(), prometheus.NewRegistry()
	served, err := metrics.NewServer(traffic.And(reg), metrics.Options{})
	if err != nil {
		t.Fatal(err)
	}
	routed, err := metrics.NewFailover(traffic.And(reg), metrics.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := metrics.NewServer(traffic.And(reg), metrics.Options{}); err == nil {
		t.Error("registered twice: got no error")
	}
	for _, took := range []time.Duration{3 * time.Millisecond, 3 * time.Millisecond, time.Minute} {
		served.Method("bank", "pay").ObserveCall(core.Observation{Took: took})
	}
	served.Method("bank", "pay").ObserveCall(core.Observation{Took: time.Microsecond, Outcome: core.CallNotExecuted})
	routed.Group("shop").ObserveCall(core.Observation{Took: 200 * time.Microsecond, Outcome: core.CallUnknown})
	for range 3 {
		served.ObserveConn(core.ConnOpened)
	}
	served.ObserveConn(core.ConnClosed)
	got := traffic.total()
	want := console.Traffic{Answered: console.Calls{Count: 4, Failed: 1}, Passed: console.Calls{Count: 1, Failed: 1}, Connections: 2}
	want.Answered.Took[0], want.Answered.Took[5], want.Answered.Took[len(console.Bounds)] = 1, 2, 1
	want.Passed.Took[1] = 1
	if got.Answered != want.Answered || got.Passed != want.Passed || got.Connections != want.Connections {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	if len(got.Methods) != 1 || got.Methods[0].Method != "pay" || got.Methods[0].Count != 4 || got.Methods[0].Failed != 1 || got.Methods[0].Time.Round(time.Second) != time.Minute {
		t.Errorf("methods: got %+v", got.Methods)
	}
}

// BenchmarkTraffic reads as many methods as have series of their own, which a node does each
// second.
func BenchmarkTraffic(b *testing.B) {
	traffic := NewTraffic()
	served, err := metrics.NewServer(traffic.And(prometheus.NewRegistry()), metrics.Options{})
	if err != nil {
		b.Fatal(err)
	}
	for i := range 300 {
		served.Method("bank", fmt.Sprint("m", i)).ObserveCall(core.Observation{Took: time.Millisecond})
	}
	for b.Loop() {
		traffic.total()
	}
}

// TestLoad takes a node out of the load and back, and stops one that is out.
func TestLoad(t *testing.T) {
	t.Parallel()
	var stage atomic.Pointer[string]
	stage.Store(new("starting"))
	l := load{stage: &stage}
	if l.Resume(); l.Drain("x") == nil || *stage.Load() != "starting" {
		t.Errorf("a node that starts: got stage %q", *stage.Load())
	}
	stage.Store(new(""))
	if err := l.Drain("for a new disk"); err != nil || l.Out() != "for a new disk" || *stage.Load() != l.Out() {
		t.Errorf("drained: got %v, out %q, stage %q", err, l.Out(), *stage.Load())
	}
	if l.Resume(); l.Out() != "" || *stage.Load() != "" {
		t.Errorf("resumed: got out %q, stage %q", l.Out(), *stage.Load())
	}
	l.Drain("again")
	stage.Store(new("stopping"))
	if l.Resume(); l.Out() != "" || *stage.Load() != "stopping" {
		t.Errorf("a node that stops: got out %q, stage %q", l.Out(), *stage.Load())
	}
}

// TestEvents publishes to a durable topic and to another one, and listens.
func TestEvents(t *testing.T) {
	t.Parallel()
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	eventBroker := broker.New(broker.Options{Logger: log})
	ctx, cancel := context.WithCancel(context.Background())
	ran := make(chan struct{}, 2)
	go func() {
		eventBroker.Run(ctx, broker.NewStandalone(eventBroker.Changes))
		ran <- struct{}{}
	}()
	e, err := newEvents(eventBroker.Servant(), conductor.New(conductor.Options{Logger: log}).Servant(), func(v any) any { return v }, log)
	if err != nil {
		t.Fatal(err)
	}
	go func() { e.serve(ctx); ran <- struct{}{} }()
	t.Cleanup(func() { cancel(); <-ran; <-ran })
	c, err := e.client(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.CreateTopic(t.Context(), "orders", pyroevents.TopicOptions{}); err != nil {
		t.Fatal(err)
	}
	for i := range 5 {
		if err := c.Publish(t.Context(), "orders", map[string]any{"piece": i}); err != nil {
			t.Fatal(err)
		}
	}
	latest, err := e.Latest(t.Context(), "orders", 2)
	if err != nil || len(latest) != 2 || latest[0].Number != 5 || latest[0].Text != `{"piece":4}` {
		t.Errorf("latest: got %+v, %v", latest, err)
	}
	for range 8 {
		if err := c.Publish(t.Context(), "orders", strings.Repeat("x", 100_000)); err != nil {
			t.Fatal(err)
		}
	}
	if latest, err = e.Latest(t.Context(), "orders", 30); err != nil || len(latest) != 6 || latest[0].Number != 13 {
		t.Errorf("latest of large events: got %d, %v", len(latest), err)
	}
	listening, stop := context.WithCancel(t.Context())
	heard, ended := make(chan console.Event, 1), make(chan error, 1)
	go func() {
		ended <- e.Listen(listening, "chat", func() {}, func(event console.Event) {
			select {
			case heard <- event:
			default:
			}
		})
	}()
	long := strings.Repeat("x", 3*maxText)
	for got := false; !got; {
		if err := c.Publish(t.Context(), "chat", long); err != nil {
			t.Fatal(err)
		}
		select {
		case event := <-heard:
			if got = true; event.Topic != "chat" || len(event.Text) != maxText+len("…") {
				t.Errorf("heard %q with %d bytes", event.Topic, len(event.Text))
			}
		default: // the subscription may not have begun
		}
	}
	topics, err := e.Topics(t.Context())
	if err != nil || !slices.ContainsFunc(topics, func(x console.Topic) bool { return x.Name == "chat" && x.Subscribers == 1 && x.Published > 0 }) {
		t.Errorf("topics: got %+v, %v", topics, err)
	}
	stop()
	if err := <-ended; err != nil && listening.Err() == nil {
		t.Error(err)
	}
}

// TestEventsOfPeople has two people look at events, of whom one may.
func TestEventsOfPeople(t *testing.T) {
	t.Parallel()
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	rules := func() (string, uint64) {
		return `rules: [{who: ann, may: subscribe}, {who: joe, may: subscribe, may not: "subscribe:secret.plans"}]`, 1
	}
	eventBroker := broker.New(broker.Options{Guard: acl.NewGuard(rules, acl.GuardOptions{}), Logger: log})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { eventBroker.Run(ctx, broker.NewStandalone(eventBroker.Changes)) })
	e, err := newEvents(eventBroker.Servant(), conductor.New(conductor.Options{Logger: log}).Servant(), func(v any) any { return v }, log)
	if err != nil {
		t.Fatal(err)
	}
	running.Go(func() { e.serve(ctx) })
	t.Cleanup(func() { cancel(); running.Wait() })
	ann, joe := acl.WithCaller(t.Context(), acl.Caller{Name: "ann"}), acl.WithCaller(t.Context(), acl.Caller{Name: "joe"})
	for _, topic := range []string{"secret.plans", "secret.>", ">"} {
		if err := e.Listen(joe, topic, func() {}, nil); !errors.Is(err, python.PermissionError) {
			t.Errorf("joe, %s: got %v, want a PermissionError", topic, err)
		}
		listening, stop := context.WithCancel(ann)
		ended := make(chan error, 1)
		go func() { ended <- e.Listen(listening, topic, func() {}, nil) }()
		for heard := false; !heard; {
			topics, err := e.Topics(ann)
			if err != nil {
				t.Fatal(err)
			}
			heard = slices.ContainsFunc(topics, func(x console.Topic) bool { return x.Name == topic && x.Subscribers == 1 })
		}
		if stop(); <-ended != nil {
			t.Errorf("ann, %s: got an error", topic)
		}
	}
}
