package naming

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

func TestReadinessCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := readiness{logger: slog.New(slog.DiscardHandler)}
		for want, health := range map[string]func(context.Context) error{
			"":                       func(context.Context) error { return nil },
			"no database\ufffd":      func(context.Context) error { return errors.New("no database\xff") },
			"the health check fails": func(context.Context) error { return errors.New("") },
			"panic: oops":            func(context.Context) error { panic("oops") },
			"the health check has called runtime.Goexit": func(context.Context) error { runtime.Goexit(); return nil },
		} {
			r.health = health
			if r.check(t.Context()); r.problem != want {
				t.Errorf("got %q, want %q", r.problem, want)
			}
		}

		var runs atomic.Int32
		gate := make(chan struct{})
		r.health = func(context.Context) error { runs.Add(1); <-gate; return nil }
		for i := range 3 {
			if i == 2 {
				close(gate) // too late to count
			}
			if r.check(t.Context()); r.problem != errHealthTimeout.Error() || runs.Load() != 1 {
				t.Errorf("a check that hangs: got %q after %d runs", r.problem, runs.Load())
			}
		}
		if r.check(t.Context()); r.problem != "" {
			t.Errorf("afterwards: got %q", r.problem)
		}
	})
}

func TestHealthRequiresGroup(t *testing.T) {
	err := Serve(t.Context(), nil, ServeOptions{Nodes: []string{testport.Address(t)}, Health: func(context.Context) error { return nil }})
	if err == nil || !strings.Contains(err.Error(), "requires Group") {
		t.Errorf("got %v", err)
	}
}
