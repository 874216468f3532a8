package nodemetrics

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/backlog"
)

// TestLags has subscriptions that acknowledge some events, or none.
func TestLags(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := broker.NewStandalone(nil)
		reg := prometheus.NewPedanticRegistry()
		m, err := New(reg, func() bool { return true })
		if err != nil {
			t.Fatal(err)
		}
		m.Follow(standalone{s, "leader"})
		ack := func(name string, first, last uint64) {
			t.Helper()
			mustApply(t, s, fsm.Command{Kind: fsm.KindAck, Name: "orders", Cursor: &fsm.Cursor{Name: name, Acked: []fsm.Range{{First: first, Last: last}}}})
		}
		check := func(what, name string, pending, hours float64) {
			t.Helper()
			for range 2 { // the second time the event is known
				got, labels := gather(t, reg), "{subscription="+name+"}{topic=orders}"
				if n, age := got["pyro_subscription_pending_events"+labels], got["pyro_subscription_lag_seconds"+labels]; n != pending || age != hours*3600 {
					t.Errorf("%s: got %v events, the oldest of %v s; want %v of %v hours", what, n, age, pending, hours)
				}
			}
		}
		mustApply(t, s, fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"})
		names := []string{"quick", "stuck", "slow"}
		for i := range 100 {
			names = append(names, fmt.Sprint("idle", i))
		}
		for _, name := range names {
			mustApply(t, s, fsm.Command{Kind: fsm.KindPutCursor, Name: "orders", Cursor: &fsm.Cursor{Name: name, Next: 1}})
		}
		for range 4 {
			mustApply(t, s, appendTo("orders", 10))
			time.Sleep(time.Hour)
		}
		for _, name := range names[3:] {
			ack(name, 1, 4)
		}
		ack("quick", 1, 4)
		ack("slow", 1, 1)
		check("all acknowledged", "quick", 0, 0)
		check("none acknowledged", "stuck", 4, 4)
		check("all but the first", "slow", 3, 3)
		for _, l := range new(backlog.Ages).All(t.Context(), fake{}, s.LocalView()) { // which cannot read events
			if l.Subscription == "slow" && l.Age != time.Hour {
				t.Errorf("events cannot be read: got an age of %v, want that of the last event", l.Age)
			}
		}
		if series, sum := count(gather(t, reg), "pyro_subscription_pending_events"); series != maxSeries+1 || sum != 7 {
			t.Errorf("got %d series with %v events, want %d with 7", series, sum, maxSeries+1)
		}
		ack("slow", 3, 3)
		check("a gap", "slow", 2, 3)
		mustApply(t, s, fsm.Command{Kind: fsm.KindPurge, Name: "orders", Number: 3})
		check("purged up to an acknowledged event", "slow", 1, 1)
		check("purged", "stuck", 2, 2)
		if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
			t.Errorf("lint: %v, %v", problems, err)
		}
		m.Follow(standalone{s, "follower"})
		if series, _ := count(gather(t, reg), "pyro_subscription_pending_events"); series != 0 {
			t.Errorf("a follower tells of %d subscriptions, want none", series)
		}
	})
}

func TestWaitingEventsBecomePending(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := broker.NewStandalone(nil)
		reg := prometheus.NewPedanticRegistry()
		m, err := New(reg, func() bool { return true })
		if err != nil {
			t.Fatal(err)
		}
		m.Follow(standalone{s, "leader"})
		const groups = maxSeries + 2 // so that some share a series
		mustApply(t, s, fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"})
		for i := range groups {
			mustApply(t, s, fsm.Command{Kind: fsm.KindPutCursor, Name: "orders", Cursor: &fsm.Cursor{Name: fmt.Sprint("g", i), Next: 1}})
		}
		delayed := fsm.NewEvent{Data: []byte("job"), Delay: time.Minute}
		mustApply(t, s, appendTo("orders", 10), fsm.Command{Kind: fsm.KindAppendDelayed, Name: "orders", Events: []fsm.NewEvent{delayed, delayed}})
		check := func(when string, wantPending, wantWaiting float64) {
			t.Helper()
			got := gather(t, reg)
			_, pending := count(got, "pyro_subscription_pending_events")
			_, waiting := count(got, "pyro_subscription_waiting_events")
			if pending != wantPending || waiting != wantWaiting {
				t.Errorf("%s: got %v pending and %v waiting, want %v and %v", when, pending, waiting, wantPending, wantWaiting)
			}
		}
		check("before their time", groups, 2*groups)
		time.Sleep(time.Hour)
		check("after their time", 3*groups, 0)
	})
}
