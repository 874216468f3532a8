package conductor

import (
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestFirstStateTravelsInParts(t *testing.T) {
	// The state is larger than any reply that a node takes.
	withOffice(t, deskKind{hasTables: true, statePadding: stateFactor*testMaxResult + 1}, func(w *office) {
		w.order("orders", 1, 0)
		want := w.orders()
		w.must("suspend", nil, "desk")
		w.apply(fsm.Command{Kind: fsm.KindPurge, Name: topicOf("desk"), Number: 1 << 62}) // as a restore without events does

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
