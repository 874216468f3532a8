package broker_test

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// wantProblems checks the kinds of all problems, and returns their details.
func wantProblems(t *testing.T, c *events.Client, want ...events.ProblemKind) (details string) {
	t.Helper()
	problems, err := c.Problems(t.Context())
	var got []events.ProblemKind
	for _, p := range problems {
		got, details = append(got, p.Kind), details+p.String()
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got problems %q, %v, want %q", problems, err, want)
	}
	return details
}

// TestLoss: the stats have a loss while the subscriber is away, and the subscriber hears of it once.
// Events that were acknowledged, or gone before the subscription began, are no loss.
func TestLoss(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{MaxEvents: 10})
		appendMany(t, c, 20)
		sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1})
		_, list := take(t, sub, 3)
		if err := sub.Ack(t.Context(), list[0], list[2]); err != nil || list[0].Lost != 0 {
			t.Fatalf("got %d lost, %v, want none", list[0].Lost, err)
		}
		sub.Close()
		time.Sleep(time.Second)
		wantProblems(t, c)

		appendMany(t, c, 80) // 12 and 14 to 90 are lost
		time.Sleep(time.Second)
		if got := wantProblems(t, c, events.ProblemLost); !strings.Contains(got, `"x" of topic "t": 78 events`) || net.broker.Stats().Lost != 78 {
			t.Errorf("got %q and a count of %d, want 78", got, net.broker.Stats().Lost)
		}
		sub = mustSubscribeDurable(t, c, "x", events.DurableOptions{})
		defer sub.Close()
		if _, list = take(t, sub, 2); list[0].Number != 91 || list[0].Lost != 78 || list[1].Lost != 0 {
			t.Errorf("got %+v, want 78 lost before event 91 alone", list)
		}
		time.Sleep(broker.LossWindow + time.Second)
		wantProblems(t, c)
	})
}

// TestNoLossInFlight: events that the topic drops while a subscriber has them are not lost.
func TestNoLossInFlight(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{MaxEvents: 5})
		appendMany(t, c, 5)
		sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1})
		defer sub.Close()
		seen := 0
		consume(t, sub, func(e events.Event) bool {
			if seen++; e.Number == 2 { // 3 to 5 are prefetched
				appendMany(t, c, 5)
				time.Sleep(2 * time.Second)
			}
			return true
		})
		if lost := net.broker.Stats().Lost; seen != 10 || lost != 0 {
			t.Errorf("got %d events and %d lost, want 10 and none", seen, lost)
		}
	})
}

func TestProblemFull(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, protocol.MaxInFlight+1)
		l := openLegacy(t, net, 0)
		defer l.Close()
		for n := 0; n < protocol.MaxInFlight; {
			n += len(l.poll(broker.MaxNext))
		}
		time.Sleep(broker.ProblemDelay + time.Second)
		wantProblems(t, c, events.ProblemFull)
		if err := callNode(t, net, "ack_events", "t", "x", []byte{1, 1}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		wantProblems(t, c)
	})
}

// TestProblemUnreachable: a subscription is stuck when events wait and all callbacks are gone. Dead
// callbacks are forgotten once another one works, and all go with the subscription.
func TestProblemUnreachable(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		wantCallbacks := func(want int) {
			t.Helper()
			if status, err := c.TopicStatus(t.Context(), "t"); err != nil || status.Subscriptions[0].Callbacks != want {
				t.Errorf("got %+v, %v, want %d callbacks", status.Subscriptions, err, want)
			}
		}
		mustCreate(t, c, "t", events.TopicOptions{})
		// As a node of an earlier release subscribes it.
		if _, err := s.Apply(t.Context(), fsm.Command{Kind: fsm.KindPutCursor, Name: "t", Cursor: &fsm.Cursor{Name: "x", Callback: calleeURI("a")}}); err != nil {
			t.Fatal(err)
		}
		subscribeCallback(t, net, "b")
		time.Sleep(broker.ConsumerExpiry + time.Minute)
		wantCallbacks(2)
		wantProblems(t, c)
		appendMany(t, c, 1)
		time.Sleep(time.Second)
		wantProblems(t, c, events.ProblemUnreachable)

		defer new(slowCallee).serve(net, "b")()
		time.Sleep(time.Minute)
		wantProblems(t, c)
		wantCallbacks(1)
		if _, err := c.Unsubscribe(t.Context(), "t", "x"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if left := slices.Collect(s.LocalView().Documents("")); len(left) > 0 {
			t.Errorf("got %v after the subscription was removed", left)
		}
	})
}

// TestCallbackTimeout: after the timeout other events come. The running call is not repeated, at
// any callback, and acknowledges its event when it returns.
func TestCallbackTimeout(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 3)
		a, b := &slowCallee{takes: func(n int64) time.Duration { return map[int64]time.Duration{1: 2 * time.Minute}[n] }}, &slowCallee{}
		defer a.serve(net, "a")()
		defer b.serve(net, "b")()
		subscribeCallback(t, net, "a", 1, "", 10)
		time.Sleep(9 * time.Second)
		a.want(t, 1, 1)
		wantProblems(t, c)
		time.Sleep(9 * time.Second)
		a.want(t, 2, 1, 2, 3)
		subscribeCallback(t, net, "b")
		time.Sleep(time.Minute)
		wantProblems(t, c, events.ProblemOverdue)
		time.Sleep(time.Minute)
		wantProblems(t, c)
		a.want(t, 2, 1, 2, 3)
		b.want(t, 0)
		wantDead(t, s, 0)
		if status, _ := c.TopicStatus(t.Context(), "t"); status.Subscriptions[0].Pending != 0 || status.Subscriptions[0].Timeout != 10 {
			t.Errorf("got %+v, want nothing pending and a timeout of 10 s", status.Subscriptions)
		}
	})
}

func TestProblemDeadLetter(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, _ *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 1)
		if _, err := c.SubscribeDurable(t.Context(), "t", "x", events.DurableOptions{Tries: 1, Dead: "T"}); err == nil {
			t.Error("the topic as its own dead-letter topic: got no error")
		}
		sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1, Tries: 1, AckWait: time.Second})
		defer sub.Close()
		if _, err := c.RemoveTopic(t.Context(), "dead.t.x"); err != nil {
			t.Fatal(err)
		}
		take(t, sub, 1)
		wantQuiet(t, sub, time.Minute)
		wantProblems(t, c, events.ProblemDeadLetter)
		mustCreate(t, c, "dead.t.x", events.TopicOptions{})
		wantQuiet(t, sub, time.Minute)
		wantProblems(t, c)
		wantDead(t, s, 1)
	})
}

// TestProblemDenied: the caller sees only problems of topics that it may subscribe to.
func TestProblemDenied(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, `["subscribe:t"]`, func(t *testing.T, w *guarded) {
		ann := w.clientOf("ann")
		mustCreate(t, ann, "t", events.TopicOptions{})
		if err := w.proxy("joe", events.ObjectID).Call(t.Context(), "subscribe_durable", nil, "t", "x", calleeURI("a")); err != nil {
			t.Fatal(err)
		}
		w.allow(`["subscribe:other"]`)
		appendMany(t, ann, 1)
		time.Sleep(2 * time.Second)
		wantProblems(t, ann, events.ProblemDenied)
		wantProblems(t, w.clientOf("joe"))
	})
}

func TestSubscribersSince(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, `["subscribe:t"]`, func(t *testing.T, w *guarded) {
		ann := w.clientOf("ann")
		mustCreate(t, ann, "t", events.TopicOptions{})
		sub, err := ann.SubscribeDurable(t.Context(), "t", "x", events.DurableOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		joe := w.proxy("joe", events.ObjectID)
		want := func(name string, subscribers int) {
			t.Helper()
			var times []int64
			if err := joe.Call(t.Context(), "subscribers_since", &times, name); err != nil || len(times) != subscribers {
				t.Errorf("%s: got %v, %v, want %d subscribers", name, times, err, subscribers)
			}
			var names []string
			if err := joe.Call(t.Context(), "subscriber_names", &names, name); err != nil || len(names) != subscribers {
				t.Errorf("%s: got the names %q, %v, want %d subscribers", name, names, err, subscribers)
			}
		}
		want("x", 1)
		want("y", 0)
		w.allow(`["subscribe:other"]`)
		want("x", 0)
	})
}

// unreadable is a cluster that has lost its event files.
type unreadable struct{ *broker.Standalone }

func (unreadable) ReadEvents(context.Context, string, uint64, int) ([]fsm.Event, error) {
	return nil, io.ErrUnexpectedEOF
}

func TestProblemUnreadable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, net := broker.New(broker.Options{}), newFakeNet(t)
		go b.Run(t.Context(), unreadable{broker.NewStandalone(b.Changes)})
		<-b.Started()
		defer net.Serve("n1:9090", b.Servant()).Cut()
		c := net.client("n1:9090")
		defer c.Close()
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 1)
		wantQuiet(t, mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1}), time.Minute)
		wantProblems(t, c, events.ProblemUnreadable)
	})
}

// TestCrashingEvent: an event that kills each program as soon as it has it reaches the dead-letter
// topic, and takes no other with it.
func TestCrashingEvent(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, fake *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 10)
		crashes, handled := 0, map[uint64]bool{}
		for range 10 {
			life, crash := context.WithCancel(t.Context())
			worker, err := events.NewClient([]string{"n1:9090"}, events.ClientOptions{Proxy: core.ProxyOptions{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
				if life.Err() != nil {
					return nil, errors.New("crashed")
				}
				conn, err := fake.Dial(ctx, network, address)
				if err == nil {
					context.AfterFunc(life, func() { conn.Close() })
				}
				return conn, err
			}}})
			if err != nil {
				t.Fatal(err)
			}
			sub := mustSubscribeDurable(t, worker, "x", events.DurableOptions{From: 1, Tries: 2})
			consume(t, sub, func(e events.Event) bool {
				if e.Number != 3 {
					handled[e.Number] = true
					return true
				}
				crashes++
				crash()
				synctest.Wait()
				worker.Close()
				return false
			})
			worker.Close()
			crash()
			synctest.Wait()
		}
		if crashes != 3 || len(handled) != 9 { // the first crash left no receipt
			t.Errorf("got %d crashes and handled %v, want 3 and all other events", crashes, handled)
		}
		wantDead(t, s, 1)
	})
}
