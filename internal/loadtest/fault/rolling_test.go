package fault

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// runDuring runs a schedule beside a load of a minute, and aborts it after the given time.
func (w *fakeTestbed) runDuring(t *testing.T, abort time.Duration, texts ...string) error {
	ctx, cancel := context.WithTimeout(t.Context(), abort)
	defer cancel()
	load, endLoad := context.WithTimeout(ctx, time.Minute)
	defer endLoad()
	return RunDuring(ctx, load, specs(t, texts...), time.Minute, 1, w, func(Event) {})
}

func TestRolloutsTakeTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed("a", "b")
		w.inject, w.fixed = lasts(20*time.Second), true
		if err := w.runDuring(t, time.Hour, "rollback:replicas@9s", "rollout:replicas@5s", "kill:node1@10s", "rollout:c@50s"); err != nil {
			t.Error(err)
		}
		w.expect(t, "5 rollout a", "10 kill node1", "25 rollout b", "45 rollback a", "65 rollback b")
	})
}

func TestRolloutStopsAtItsFirstFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTestbed("a", "b")
		w.inject = func(context.Context, Spec, string) error { return errBroken }
		if err := w.runDuring(t, time.Hour, "rollout:replicas@5s", "rollback:replicas@5s"); !errors.Is(err, errBroken) {
			t.Errorf("got %v, want %v", err, errBroken)
		}
		w.expect(t, "5 rollout a")
	})
}

func TestFaultOutlastsTheLoad(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		fault       string
		abort, ends time.Duration
		fails       bool
	}{
		{"restart:a@50s", time.Hour, 90 * time.Second, false},
		{"stop:a@50s+5s", time.Hour, 130 * time.Second, false},
		{"cut:a@50s", time.Hour, time.Minute, true},
		{"rollout:replicas@50s", 70 * time.Second, 70 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestbed("a", "b")
			w.inject, w.undo = lasts(40*time.Second), lasts(40*time.Second)
			err := w.runDuring(t, tt.abort, tt.fault)
			if took := time.Since(w.start); took != tt.ends || (err != nil) != tt.fails {
				t.Errorf("%+v: ended after %v with %v", tt, took, err)
			}
		})
	}
}
