package deadline

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAfter(t *testing.T) {
	t.Parallel()
	cause := errors.New("the caller is gone")
	for name, test := range map[string]struct {
		end  func(caller context.CancelCauseFunc, own context.CancelFunc)
		want error
	}{
		"time":   {func(context.CancelCauseFunc, context.CancelFunc) { time.Sleep(time.Second) }, context.DeadlineExceeded},
		"caller": {func(caller context.CancelCauseFunc, _ context.CancelFunc) { caller(cause) }, cause},
		"own":    {func(_ context.CancelCauseFunc, own context.CancelFunc) { own() }, context.Canceled},
	} {
		for _, early := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				caller, cancelCaller := context.WithCancelCause(t.Context())
				defer cancelCaller(nil)
				ctx, cancel := After(caller, time.Second)
				defer cancel()
				if early {
					ctx.Done()
				}
				if err := ctx.Err(); err != nil {
					t.Errorf("%s: at the beginning: got %v", name, err)
				}
				test.end(cancelCaller, cancel)
				if ctx.Err() == nil {
					t.Errorf("%s, asked before: %t: got no error at the end", name, early)
				}
				derived, stop := context.WithCancel(ctx)
				defer stop()
				<-derived.Done()
				if got := context.Cause(ctx); got != test.want {
					t.Errorf("%s, asked before: %t: got %v, want %v", name, early, got, test.want)
				}
				if got := context.Cause(derived); got != test.want {
					t.Errorf("%s, asked before: %t: derived context: got %v, want %v", name, early, got, test.want)
				}
			})
		}
	}
}

func TestDeadline(t *testing.T) {
	t.Parallel()
	caller, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	want, _ := caller.Deadline()
	for _, d := range []time.Duration{time.Minute, 2 * time.Hour} {
		ctx, cancel := After(caller, d)
		defer cancel()
		if got, ok := ctx.Deadline(); !ok || got.Before(want) != (d < time.Hour) {
			t.Errorf("%v within an hour: got %v, want at most %v", d, got, want)
		}
	}
}

func TestSleep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		for _, step := range []struct {
			pause, took time.Duration
			want        bool
		}{
			{-time.Second, 0, true},
			{time.Second, time.Second, true},
			{time.Hour, 2 * time.Second, false},
			{0, 0, false},
		} {
			start := time.Now()
			if got := Sleep(ctx, step.pause); got != step.want || time.Since(start) != step.took {
				t.Errorf("pause of %v: got %t after %v, want %t after %v", step.pause, got, time.Since(start), step.want, step.took)
			}
		}
	})
}
