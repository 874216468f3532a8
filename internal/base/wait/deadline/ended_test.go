package deadline_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

func TestHasEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for left, want := range map[time.Duration]bool{2 * time.Millisecond: false, time.Millisecond: true, -time.Second: true} {
			ctx, cancel := context.WithTimeout(t.Context(), left)
			if got := deadline.HasEnded(ctx); got != want {
				t.Errorf("with %v left: got %t, want %t", left, got, want)
			}
			cancel()
		}

		ctx, cancel := context.WithCancel(t.Context())
		if deadline.HasEnded(ctx) {
			t.Error("without a deadline: got true, want false")
		}
		cancel()
		if !deadline.HasEnded(ctx) {
			t.Error("after the cancellation: got false, want true")
		}
	})
}
