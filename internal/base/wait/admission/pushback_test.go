package admission

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestHasOnlyCountsWaitingCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		call := func(method string) {
			ticket, err := q.Admit(method, time.Time{})
			if err != nil {
				t.Fatal(err)
			}
			go ticket.Wait(ctx)
			synctest.Wait()
		}

		if q.HasOnly("result") {
			t.Error("an idle queue has only calls of result")
		}
		call("result")
		call("result")
		if !q.HasOnly("result") || q.HasOnly("job") {
			t.Error("with two calls of result, want true for that method alone")
		}
		call("job")
		if q.HasOnly("result") {
			t.Error("the waiting job does not count")
		}
	})
}
