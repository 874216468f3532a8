package conductor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestFirstStateTravelsInParts(t *testing.T) {
	// The state is larger than any reply that a node takes.
	withOffice(t, deskKind{hasTables: true, statePadding: stateFactor*testMaxResult + 1}, func(w *office) {
		w.order("orders", 1, 0)
		want := w.orders()
		w.restoreWithoutState()

		appended := 0
		w.intercept.Store(new(func(c fsm.Command, apply func() (fsm.Result, error)) (fsm.Result, error) {
			if c.Kind == fsm.KindAppend {
				if appended++; appended == 100 {
					return fsm.Result{Code: fsm.DiskFull}, nil
				}
			}
			return apply()
		}))
		w.must("resume", nil, "desk")
		w.intercept.Store(nil)
		w.restart("p")
		w.restart("q")
		time.Sleep(time.Second)
		if got := w.orders(); !slices.Equal(got, want) {
			w.Errorf("got %v, want %v", got, want)
		}
		if log, _ := w.state.View().Topic(topicOf("desk")); log.Last-log.First > 200 {
			w.Errorf("the log keeps the %d records of a failed attempt too", log.Last-log.First)
		}
	})
}

// restoreWithoutState leaves the object as a restore from a backup without states does.
func (w *office) restoreWithoutState() {
	w.Helper()
	w.must("suspend", nil, "desk")
	w.apply(fsm.Command{Kind: fsm.KindPurge, Name: topicOf("desk"), Number: 1 << 62})
}

func TestObjectWithoutItsStateStartsEmptyOnlyIfAllowed(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		for range 2 { // the first consent does not cover the second restore
			w.order("orders", 1, 0)
			w.restoreWithoutState()
			w.restart("p")
			w.restart("q")
			if s := w.status(); !s.StateLost || !strings.Contains(s.Trouble, "lacks its state") {
				w.Errorf("got %+v, want that the state is lost", s)
			}
			w.expectError(w.admin, "--allow-empty", "resume", "desk")
			w.elect("b")
			w.expectError(w.admin, "--allow-empty", "resume", "desk")
			w.must("resume", nil, "desk", true)
			if got := w.orders(); len(got) > 0 || w.status().StateLost {
				w.Errorf("got %v and %+v, want an empty object that works", got, w.status())
			}
		}
	})
}

func TestRunningServerSuppliesALostStateInSpiteOfAnEarlierEnd(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.must("end", nil, "desk", true)
		w.restart("p")
		w.order("orders", 1, 0)
		w.restoreWithoutState()
		w.must("leave", nil, "desk", "PYRO:desk@p:1")
		w.restart("q")
		w.check(w.rejoin("p"))
		w.must("resume", nil, "desk", true)
		if got := w.orders(); len(got) != 1 {
			w.Errorf("got %v, want the order", got)
		}
	})
}

func TestResumeSucceedsWhileMembersLoad(t *testing.T) {
	withOffice(t, deskKind{}, func(w *office) {
		w.order("orders", 1, 0)
		w.must("leave", nil, "desk", "PYRO:desk@q:1")
		w.must("suspend", nil, "desk")
		w.loadTime.Store(int64(2 * BeginTimeout))
		w.must("resume", nil, "desk")
		if m := w.status().Members[0]; m.InStep || !m.Loading {
			w.Errorf("got %+v, want a member that loads", m)
		}
		time.Sleep(2 * BeginTimeout)
		if got := w.orders(); len(got) != 1 {
			w.Errorf("got %v, want the order", got)
		}
	})
}
