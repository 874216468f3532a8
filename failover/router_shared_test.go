package failover_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// TestRouterShares has a client that makes many calls at once, as those in Go do, by another id
// than the members know.
func TestRouterShares(t *testing.T) {
	t.Parallel()
	l := &ledger{runs: make(map[int]int)}
	a, b := start(t, "a", l), start(t, "b", l)
	members := map[string]*server{"a": a, "b": b}
	p := core.NewProxy(route(t, a, b), core.ProxyOptions{})
	defer p.Close()
	var first string
	if err := p.Call(t.Context(), "deposit", &first, 0); err != nil {
		t.Fatal(err)
	}
	many := func(want string) {
		t.Helper()
		var calls sync.WaitGroup
		for i := range 500 {
			calls.Go(func() {
				var by string
				var err error
				if i%5 == 0 { // batches name the object
					for v, failed := range p.Batch().Call("deposit", i).Do(t.Context()) {
						by, _ = v.(string)
						err = failed
					}
				} else {
					err = p.Call(t.Context(), "deposit", &by, i)
				}
				if err != nil || by != want {
					t.Errorf("got %q, %v, want %q", by, err, want)
				}
			})
		}
		calls.Wait()
	}
	many(first)

	done := make(chan error, 1)
	go func() { done <- p.Call(t.Context(), "wait", nil) }()
	<-members[first].bank.waiting
	members[first].listener.kill()
	if err := <-done; core.OutcomeOf(err) != core.CallUnknown {
		t.Errorf("call at a member that died: got %v, want an unknown outcome", err)
	}
	next := map[string]string{"a": "b", "b": "a"}[first]
	many(next)
	for i := range 500 {
		if i > 0 && l.runs[i] != 2 {
			t.Fatalf("2 calls ran %d times", l.runs[i])
		}
	}
}

// TestRouterDrains shuts the members down one after the other, and then the router itself, while Go
// clients call.  Nobody notices.
func TestRouterDrains(t *testing.T) {
	t.Parallel()
	l, members := startThree(t)
	uris := []python.URI{members[0].uri, members[1].uri, members[2].uri}
	routers := []*core.Daemon{routeBy(t, failover.Static(uris...)), routeBy(t, failover.Static(uris...))}
	p := failover.New("accounts", failover.Static(routers[0].URI("accounts"), routers[1].URI("accounts")), forBusyMachine(failover.Options{}))
	defer p.Close()
	stop := make(chan struct{})
	var callers sync.WaitGroup
	for caller := range 8 {
		callers.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				if err := p.Call(context.Background(), "deposit", nil, caller<<20+i); err != nil {
					t.Errorf("call %d of %d: %v", i, caller, err)
					return
				}
			}
		})
	}
	ran := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.runs)
	}
	for _, d := range []*core.Daemon{members[0].Daemon, members[1].Daemon, routers[0]} {
		for before := ran(); ran() < before+1000; {
			time.Sleep(time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if err := d.Shutdown(ctx); err != nil {
			t.Error(errors.Join(fmt.Errorf("shutdown"), err))
		}
		cancel()
	}
	for before := ran(); ran() < before+1000; {
		time.Sleep(time.Millisecond)
	}
	close(stop)
	callers.Wait()
	for id, runs := range l.runs {
		if runs != 1 {
			t.Fatalf("call %d ran %d times", id, runs)
		}
	}
}
