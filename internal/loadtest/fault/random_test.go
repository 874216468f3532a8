package fault

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// namedTestbed takes every word for the name of a process.
type namedTestbed struct{ *fakeTestbed }

func (namedTestbed) Resolve(_ context.Context, s Spec, _ *rand.Rand) ([]string, error) {
	return []string{s.Target}, nil
}

// randomEvents runs random faults for ten minutes.  Undoing each takes restart.
func randomEvents(t *testing.T, seed uint64, restart time.Duration) (events []Event) {
	synctest.Test(t, func(t *testing.T) {
		w := namedTestbed{newTestbed()}
		w.undo = func(context.Context, Spec, string) error {
			time.Sleep(restart)
			return nil
		}
		err := Run(t.Context(), specs(t, "random:any@1s+3s,every=4s"), 10*time.Minute, seed, w, func(e Event) { events = append(events, e) })
		if err != nil {
			t.Fatal(err)
		}
	})
	return events
}

func TestRandomDrawsEverything(t *testing.T) {
	t.Parallel()
	events := randomEvents(t, 1, 0)
	drawn := map[string]bool{}
	shortest, longest := time.Hour, time.Duration(0)
	for _, e := range events {
		if again, err := Parse(e.Spec.String()); err != nil || again != e.Spec || e.Round != 1 {
			t.Fatalf("%s, round %d: %v: want a fault that its text repeats", e.Spec, e.Round, err)
		}
		drawn[string(e.Spec.Kind)+":"+e.Spec.Target] = true
		shortest, longest = min(shortest, e.Spec.Duration), max(longest, e.Spec.Duration)
	}
	if len(events) != 2*150 || len(drawn) != 6 || shortest > time.Second || longest < 2*time.Second || longest > 3*time.Second {
		t.Errorf("%d events of %v, from %v to %v: want 300, two kinds on three targets, up to 3s", len(events), drawn, shortest, longest)
	}
	if !slices.Equal(texts(events), texts(randomEvents(t, 1, 0))) || slices.Equal(texts(events), texts(randomEvents(t, 2, 0))) {
		t.Error("the seed does not decide the faults")
	}
}

func TestRandomOneAtATime(t *testing.T) {
	t.Parallel()
	events := randomEvents(t, 1, 5*time.Second)
	if len(events) < 100 {
		t.Fatalf("got %d events, want that faults go on after a slow restart", len(events))
	}
	for i, e := range events {
		if e.Healed != (i%2 == 1) {
			t.Fatalf("faults overlap: %q", texts(events[:i+1]))
		}
	}
}
