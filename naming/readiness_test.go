package naming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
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
			if r.check(t.Context()); r.currentProblem() != want {
				t.Errorf("got %q, want %q", r.currentProblem(), want)
			}
		}

		var runs atomic.Int32
		gate := make(chan struct{})
		r.health = func(context.Context) error { runs.Add(1); <-gate; return nil }
		for i := range 3 {
			if i == 2 {
				close(gate) // too late to count
			}
			if r.check(t.Context()); r.currentProblem() != errHealthTimeout.Error() || runs.Load() != 1 {
				t.Errorf("a check that hangs: got %q after %d runs", r.currentProblem(), runs.Load())
			}
		}
		if r.check(t.Context()); r.currentProblem() != "" {
			t.Errorf("afterwards: got %q", r.currentProblem())
		}
	})
}

func TestHealthRequiresGroup(t *testing.T) {
	err := Serve(t.Context(), nil, ServeOptions{Nodes: []string{testport.Address(t)}, Health: func(context.Context) error { return nil }})
	if err == nil || !strings.Contains(err.Error(), "requires Group") {
		t.Errorf("got %v", err)
	}
}

// That also holds when it joins again.  Under the older log format it becomes unready by its first report.
func TestMemberThatWasNeverHealthyIsNeverListedAsReady(t *testing.T) {
	t.Parallel()
	for _, format := range []uint8{fsm.MinFormat, fsm.Format} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			t.Parallel()
			testNeverHealthy(t, format)
		})
	}
}

func testNeverHealthy(t *testing.T, format uint8) {
	store := newFakeStore()
	store.State = fsm.New()
	store.Do(t, fsm.Command{Kind: fsm.KindSetFormat, Format: format})
	n := startNode(t, store)
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	var isLoaded atomic.Bool
	go func() {
		served <- Serve(ctx, map[string]any{"model": &greeting{}}, ServeOptions{
			Address: "127.0.0.1:0", Nodes: []string{n.address}, Group: &JoinOptions{}, TTL: time.Second,
			Client: ClientOptions{Logger: slog.New(slog.DiscardHandler)},
			Health: func(context.Context) error {
				if !isLoaded.Load() {
					return errors.New("loading")
				}
				return nil
			},
		})
	}()
	defer func() { stop(); <-served }()
	memberIs := func(v *fsm.View, health fsm.Health) bool {
		g, ok := v.Group("model")
		return ok && g.Members[0].Health == health
	}
	await := func(health fsm.Health) *fsm.View {
		t.Helper()
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		v, err := store.View(ctx)
		for err == nil && !memberIs(v, health) {
			v, err = store.Next(ctx, v.Revision())
			err = cmp.Or(err, ctx.Err())
		}
		if err != nil {
			t.Fatalf("waiting for health %d: %v", health, err)
		}
		return v
	}
	await(fsm.Suspect)
	store.Do(t, fsm.Command{Kind: fsm.KindRemove, Names: []string{"model"}})
	v := await(fsm.Suspect)
	for revision := uint64(1); revision <= v.Revision() && v.KeepsReadiness(); revision++ {
		if past, err := v.At(revision); err != nil || memberIs(past, fsm.Alive) {
			t.Errorf("revision %d lists the member as ready, or fails: %v", revision, err)
		}
	}
	isLoaded.Store(true)
	await(fsm.Alive)
}
