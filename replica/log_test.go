package replica

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// openLogs returns the logs of an object at an event server of the test.
func openLogs(t *testing.T) (log, snapshots topicLog) {
	t.Helper()
	b := broker.New(broker.Options{})
	s := broker.NewStandalone(b.Changes)
	d, err := core.Listen(testport.Address(t), core.DaemonOptions{DrainTimeout: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Register(events.ObjectID, b.Servant(), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var running sync.WaitGroup
	running.Go(func() { b.Run(ctx, s) })
	running.Go(func() { d.Serve(ctx) })
	t.Cleanup(func() { cancel(); running.Wait() })
	opts := logOptions(core.ProxyOptions{}, nil)
	opts.SilenceTimeout = time.Minute // the only server may be starved
	client, err := events.NewClient([]string{d.Addr().String()}, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	for _, to := range []struct {
		log   *topicLog
		topic string
	}{{&log, topicOf("Bank")}, {&snapshots, topicOf("Bank") + ".snapshots"}} {
		if *to.log, err = openTopic(t.Context(), client, to.topic); err != nil {
			t.Fatal(err)
		}
	}
	return log, snapshots
}

func TestTopicLog(t *testing.T) {
	t.Parallel()
	log, snapshots := openLogs(t)
	ctx := t.Context()
	large := bytes.Repeat([]byte("x"), maxEventBytes)
	if err := log.append(ctx, 0, []byte("one")); err != nil {
		t.Fatal(err)
	}
	if err := log.append(ctx, 2, large); err != nil {
		t.Fatal(err)
	}
	if err := log.append(ctx, 2, []byte("late")); err != errConflict {
		t.Errorf("an event with a number that is taken: got %v, want errConflict", err)
	}
	for next := uint64(1); next <= 2; {
		events, err := log.read(ctx, next)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range events {
			if want := [][]byte{[]byte("one"), large}[next-1]; e.number != next || !bytes.Equal(e.data, want) || time.Since(time.Unix(0, e.time)).Abs() > time.Hour {
				t.Errorf("event %d: got number %d, time %d and %d bytes, want %d", next, e.number, e.time, len(e.data), len(want))
			}
			next++
		}
	}
	if err := writeSnapshot(ctx, snapshots, 1, []byte("covers the first event")); err != nil {
		t.Fatal(err)
	}
	if err := log.purge(ctx, 2); err != nil {
		t.Fatal(err)
	}
	if first, last, err := log.bounds(ctx); first != 2 || last != 2 || err != nil {
		t.Errorf("bounds: got %d to %d, %v, want 2 to 2", first, last, err)
	}
}

// Replicas work with a real event server as they do with the log of the other tests.
func TestReplicasOfATopic(t *testing.T) {
	t.Parallel()
	log, snapshots := openLogs(t)
	w := newTestbed(t)
	run := func(s *state) engine {
		return newMember(s, config{build: "v1", log: log, snapshots: snapshots, marks: snapshotThresholds{calls: 10, bytes: 1 << 30}, logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	}
	a, b := w.serve(&bank{}, run), w.serve(&bank{}, run)
	for i := range 50 {
		if i%10 == 5 { // somebody tries what happens
			if err := log.client.Publish(t.Context(), []string{log.topic, snapshots.topic}[i/10%2], "hello"); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := []*site{a, b}[i%2].call(t.Context(), "deposit", "irmen", 1); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range []*site{a, b, w.serve(&bank{}, run)} {
		if got, calls := s.accounts(t); got["irmen"] != 50 || calls != 50 {
			t.Errorf("got %v after %d calls, want 50 after 50", got, calls)
		}
	}
}

// A replica that was stalled while its object was deleted and created anew must not mix the two.
func TestLogOfALaterObjectIsRefused(t *testing.T) {
	t.Parallel()
	log, _ := openLogs(t)
	ctx := t.Context()
	_, err := log.client.RemoveTopic(ctx, log.topic)
	err = errors.Join(err, log.client.CreateTopic(ctx, log.topic, events.TopicOptions{Settings: events.ObjectLog}))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := log.bounds(ctx); err != errStopping {
		t.Errorf("bounds: got %v, want %v", err, errStopping)
	}
	if err := log.append(ctx, 1, []byte("the state of a stalled primary")); !errors.Is(err, events.ErrUnknownTopic) {
		t.Errorf("append: got %v, want ErrUnknownTopic", err)
	}
	if _, err := log.read(ctx, 1); !errors.Is(err, events.ErrUnknownTopic) {
		t.Errorf("read: got %v, want ErrUnknownTopic", err)
	}
}
