package backoff

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelaysDoubleUpToTheLimit(t *testing.T) {
	t.Parallel()
	b := New(2, 9)
	got := []time.Duration{b.Next(), b.Next(), b.Next(), b.Next(), b.Next()}
	b.Reset()
	got = append(got, b.Next())
	if want := []time.Duration{2, 4, 8, 9, 9, 2}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestWaitEndsWithTheContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		start, waits := time.Now(), 0
		for b := New(time.Second, time.Minute); b.Wait(ctx); {
			waits++
		}
		if took := time.Since(start); waits != 2 || took != 5*time.Second {
			t.Errorf("got %d whole waits in %v, want 2 in 5s", waits, took)
		}
	})
}
