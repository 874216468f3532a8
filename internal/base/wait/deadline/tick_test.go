package deadline_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

func TestPeriodsEndTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now() // a whole second
		ctx, cancel := context.WithTimeout(t.Context(), 1100*time.Millisecond)
		defer cancel()
		var got []int64
		time.Sleep(70 * time.Millisecond) // within the bubble
		for deadline.WaitTick(ctx, 250*time.Millisecond) {
			got = append(got, time.Since(start).Milliseconds())
		}
		if want := []int64{250, 500, 750, 1000}; !slices.Equal(got, want) {
			t.Errorf("periods ended after %v ms, want %v", got, want)
		}
		if got := time.Since(start); got != 1100*time.Millisecond {
			t.Errorf("the last wait ended after %v, want with its context", got)
		}
	})
}
