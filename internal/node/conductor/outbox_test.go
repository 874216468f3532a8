package conductor

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/deltas"
)

func TestEventsEqualCommitsThroughFaults(t *testing.T) {
	withEachOffice(t, func(w *office) {
		var mu sync.Mutex
		random := rand.New(rand.NewPCG(3, 4))
		pick := func(n int) int {
			mu.Lock()
			defer mu.Unlock()
			return random.IntN(n)
		}
		// Commands with events are lost, lose their result, are overtaken by a new leader, or run twice.
		w.intercept.Store(new(func(c fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error) {
			if c.Kind != fsm.KindTransactTopics {
				return apply()
			}
			switch pick(12) {
			case 0:
				return fsm.Result{}, errors.New("the command was lost")
			case 1:
				apply()
				return fsm.Result{}, errors.New("the result was lost")
			case 2:
				// A server of the package refuses the late calls of a deposed leader.  A desk does not, so those
				// that are on their way must end first, at a moment at which nothing else happens.
				time.Sleep(time.Duration(1 + pick(1e6)))
				w.elect([]string{"a", "b"}[pick(2)])
			case 3:
				time.AfterFunc(time.Duration(pick(300))*time.Millisecond, func() { apply() })
			}
			return apply()
		}))
		var callers sync.WaitGroup
		for range 3 {
			client := w.proxy("b", "desk")
			callers.Go(func() {
				for range 30 {
					padding := 0
					if pick(20) == 0 {
						padding = 600 << 10 // these are staged before their commit
					}
					client.Call(w.Context(), "order", nil, "orders", 1+pick(3), padding) // it may fail in a fault
					time.Sleep(time.Duration(pick(100)) * time.Millisecond)
				}
			})
		}
		for range 4 {
			time.Sleep(500 * time.Millisecond)
			w.restart([]string{"p", "q"}[pick(2)])
		}
		callers.Wait()
		w.intercept.Store(nil)
		if n := w.checkPublished(); n < 120 {
			w.Errorf("only %d orders were committed", n)
		}
		if outbox := w.outboxes()[0]; outbox.Bytes > 2*purgeBytes {
			w.Errorf("the outbox keeps %d bytes", outbox.Bytes)
		}
	})
}

func TestDiscardedAttemptPublishesNothing(t *testing.T) {
	withEachOffice(t, func(w *office) {
		w.order("orders", 1, 0)
		w.duringCall.Store(new(func() { w.elect("b") }))
		w.order("orders", 1, 0)
		if n := w.checkPublished(); n != 2 {
			w.Errorf("got %d orders, want 2", n)
		}
	})
}

func TestStagedEventsOfAFailedCommitAreDiscarded(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		commands := 0
		w.intercept.Store(new(func(c fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error) {
			if c.Kind != fsm.KindTransactTopics || c.Steps[0].Kind != fsm.KindAppend {
				return apply()
			}
			if commands++; commands == 3 {
				return fsm.Result{Code: fsm.DiskFull, Text: "a"}, nil
			}
			return apply()
		}))
		w.expectError(w.client, "is full", "order", "orders", 3, 600<<10)
		w.order("orders", 0, 0) // a commit without events
		w.checkPublished()
		if outbox := w.outboxes()[0]; outbox.Bytes > 0 {
			w.Errorf("the outbox keeps %d bytes of a batch that was rolled back", outbox.Bytes)
		}
	})
}

func TestPublishingIsRefusedAtOnce(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.expectError(w.client, "no durable topic", "order", "missing", 1, 0)
		w.expectError(w.client, "the cluster's own", "order", topicOf("desk"), 1, 0)
		w.expectError(w.client, "without asking", "smuggle", "other")
		w.expectError(w.admin, "no member", "may_publish", "desk", "a wrong token", "orders")

		asked := w.questions.Load()
		for range 5 {
			w.order("Orders", 1, 0)
		}
		if n := w.questions.Load() - asked; n != 1 {
			w.Errorf("the server has asked %d times, want once", n)
		}
		w.checkPublished()
		w.guard.refused.Store("publish:orders", true)
		w.expectError(w.client, "may not publish:orders", "order", "Orders", 1, 0)
		w.guard.refused.Delete("publish:orders")
		w.order("Orders", 1, 0)
		w.checkPublished()
		w.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"orders"}})
		w.expectError(w.client, "no durable topic", "order", "Orders", 1, 0)
	})
}

// A delay counts from the commit, and is checked only before it.
func TestDelayedEventOfACall(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders", Limits: fsm.Limits{Age: 2 * time.Hour}})
		w.expectError(w.client, "longer than its retention of 2h", "order_later", "orders", 7201.0)
		w.expectError(w.client, "delay: got -1", "order_later", "orders", -1.0)

		w.duringCall.Store(new(func() { w.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"orders"}}) }))
		if err := w.client.Call(w.Context(), "order_later", nil, "orders", 3600.0); err != nil {
			w.Fatal(err)
		}
		due := time.Now().Add(time.Hour)
		time.Sleep(time.Minute)
		w.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders", Limits: fsm.Limits{Age: 30 * time.Minute}})
		time.Sleep(time.Second)
		orders, _ := w.state.View().Topic("orders")
		before, after := orders.Delayed(due.Add(-time.Second).UnixNano()), orders.Delayed(due.UnixNano())
		if orders.Last != 1 || before != 1 || after != 0 {
			w.Errorf("got %d events, of which %d wait just before their time, and %d at it", orders.Last, before, after)
		}
	})
}

func TestEventsWaitForTheirTopic(t *testing.T) {
	withEachOffice(t, func(w *office) {
		w.orderThatWaits(2, 0)
		w.order("other", 1, 0)
		want := w.orders()

		// None of this may drop them, or publish them again.
		w.must("save", nil, "desk")
		w.elect("b")
		w.restart("p")
		w.restart("q")
		w.must("suspend", nil, "desk")
		w.must("resume", nil, "desk")
		w.load("7 8 9")
		time.Sleep(time.Minute)

		waiting := w.status().Waiting
		if waiting == nil || waiting.Count != 3 || waiting.Topic != "orders" || !strings.Contains(waiting.Remedy, "events create orders") {
			w.Fatalf("got %+v, want 3 events that wait for orders", waiting)
		}
		if got := w.published("other"); len(got) > 0 {
			w.Errorf("%v has passed the events that wait", got)
		}
		w.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"})
		if got := slices.Concat(w.published("orders"), w.published("other")); !slices.Equal(got, want) {
			w.Errorf("got %v, want %v", got, want)
		}
		if waiting := w.status().Waiting; waiting != nil {
			w.Errorf("%+v still waits", waiting)
		}
	})
}

func TestRemediesQuoteNames(t *testing.T) {
	const name = "a b;c"
	missingTopic := new(Service).obstacleTo(t.Context(), new(fsm.View), name, "")
	for _, remedy := range []string{missingTopic.remedy, suspendedText(name)} {
		if want := ` 'a b;c'"`; !strings.Contains(remedy, want) {
			t.Errorf("got %s, want %s in it", remedy, want)
		}
	}
}

// load replaces the state.
func (w *office) load(orders string) {
	w.Helper()
	var state any = []byte(orders)
	if w.hasTables {
		member := deltas.Member{Save: func() ([]byte, error) { return []byte(orders), nil }}
		state, _ = member.GetState(w.Context())
	}
	file, _ := python.Marshal{}.AppendValue(nil, state)
	file, _ = python.Marshal{}.AppendValue(file, []any{})
	w.must("load", nil, "desk", file)
	if got := strings.Join(w.orders(), " "); got != orders {
		w.Fatalf("loaded %q, want %q", got, orders)
	}
}

func TestEventsWaitForTheirPermission(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		// Only the server loses it, and not the nodes.
		w.duringCall.Store(new(func() { w.guard.refused.Store(fakeIdentity+" publish:orders", true) }))
		w.order("orders", 1, 0)
		w.elect("b")
		waiting := w.status().Waiting
		if waiting == nil || waiting.Reason != "the server shop may not publish:orders" || len(w.published("orders")) > 0 {
			w.Fatalf("got %+v, want an event that waits for the permission", waiting)
		}
		w.guard.refused.Clear()
		if n := w.checkPublished(); n != 1 {
			w.Errorf("got %d orders, want 1", n)
		}
	})
}

func TestWaitingEventsAreBounded(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		const third = maxOutboxBytes>>20/3 + 1
		w.orderThatWaits(third, 1<<20)
		w.order("other", third, 1<<20)
		w.expectError(w.client, "too many events wait", "order", "other", third, 1<<20)
		w.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"})
		if got := len(w.published("orders")) + len(w.published("other")); got != 2*third {
			w.Errorf("got %d events, want %d", got, 2*third)
		}
		w.order("other", third, 1<<20)
	})
}

func TestWaitingEventsOutliveTheirObject(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.orderThatWaits(2, 0)
		want := w.orders()
		w.must("end", nil, "desk", true)
		w.elect("b")
		time.Sleep(time.Second)
		if all := w.nodes["b"].service.Stats().Waiting; len(all) != 1 || all[0].Object != "desk" || all[0].Count != 2 {
			w.Errorf("got %+v, want 2 events of desk", all)
		}
		w.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"})
		if got := w.published("orders"); !slices.Equal(got, want) || len(w.outboxes()) > 0 {
			w.Errorf("got %v and the outboxes %v, want %v and none", got, w.outboxes(), want)
		}
	})
}

func TestRecreatedObjectPublishesAfterTheEndedOne(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.orderThatWaits(1, 0)
		w.order("other", 2, 0)
		want := w.orders()[1:]
		w.must("end", nil, "desk", true)
		w.restart("p")
		time.Sleep(time.Second)
		before := len(w.orders())
		w.order("other", 2, 0)
		want = append(want, w.orders()[before:]...)

		w.elect("b")
		if got := w.published("other"); len(got) > 0 {
			w.Fatalf("%v has passed the events of the ended object", got)
		}
		if waiting := w.status().Waiting; waiting == nil || !strings.Contains(waiting.Remedy, "events create orders") {
			w.Errorf("got %+v, want the remedy for the earlier events", waiting)
		}
		if all := w.nodes["b"].service.Stats().Waiting; len(all) != 1 || all[0].Count != 5 || all[0].Topic != "orders" {
			w.Errorf("got %+v, want 5 events that wait for orders", all)
		}
		w.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"})
		if got := w.published("other"); !slices.Equal(got, want) || len(w.outboxes()) != 1 {
			w.Errorf("got %v and %d outboxes, want %v and one", got, len(w.outboxes()), want)
		}
	})
}

func TestEmptyOutboxEndsWithItsObject(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.order("orders", 1, 0)
		w.checkPublished()
		w.must("end", nil, "desk", true)
		time.Sleep(time.Second)
		if left := w.outboxes(); len(left) > 0 {
			w.Errorf("%s is left", left[0].Name)
		}
	})
}

func TestNotesOfThePrimary(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		if got := w.status().Notes; !slices.Equal(got, []string{"it was resynced"}) {
			w.Errorf("before the first call: got %q", got)
		}
		w.order("orders", 2, 0)
		if got := w.status(); !slices.Equal(got.Notes, []string{"it has 2 orders"}) || got.Trouble != "" {
			w.Errorf("after a call: got %q and the trouble %q", got.Notes, got.Trouble)
		}
	})
}

func TestRelaySkipsWhatAnotherLeaderHasForwarded(t *testing.T) {
	t.Parallel()
	r := new(relay)
	event := (&publication{topic: "t"}).entry().Data
	for number := range uint64(3) {
		if err := r.take(&fsm.Event{Number: number + 1, Data: event}); err != nil {
			t.Fatal(err)
		}
	}
	err := errors.Join(r.catchUp(t.Context(), &fsm.Topic{Last: 3}, 3), r.take(&fsm.Event{Number: 4, Data: commitEntry(3).Data}))
	if err != nil || len(r.committed) != 1 || r.committed[0].number != 3 {
		t.Errorf("got %+v, %v, want only entry 3", r.committed, err)
	}
}

func TestOutboxEntriesRoundTrip(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	text := func() string { return strings.Repeat("é ", random.IntN(100)) }
	for range 200 {
		e := publication{text(), text(), fsm.NewEvent{ID: text(), Key: text(), Data: []byte(text())}}
		entry, r := e.entry().Data, new(relay)
		if err := r.take(&fsm.Event{Data: entry}); err != nil || fmt.Sprint(r.staged[0].publication) != fmt.Sprint(e) {
			t.Fatalf("got %+v, %v, want %+v", r.staged, err, e)
		}
		if err := r.take(&fsm.Event{Data: entry[:random.IntN(len(entry)-len(e.event.Data))]}); err == nil {
			t.Fatalf("a prefix of %x: got no error", entry)
		}
	}
}
