package replica

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testlog"
)

// primaries has atomic replicas in primary mode, of any types.
type primaries struct {
	t              *testing.T
	log, snapshots *fakeLog
	saveEvery      time.Duration
	options        expose.Options
	accepted       []string // the losses that replicas accept from now on
	chosen         atomic.Pointer[primary]
	logged         testlog.Log
}

func newPrimaries(t *testing.T) *primaries {
	return &primaries{t: t, log: newFakeLog(), snapshots: newFakeLog()}
}

// start starts a replica.  The first one is chosen.
func (f *primaries) start(value any) *site {
	f.t.Helper()
	object, err := asObject(value)
	if err != nil {
		f.t.Fatal(err)
	}
	servant, err := describe(value, nil, f.options)
	if err != nil {
		f.t.Fatal(err)
	}
	s := newState(object, mutatingMethods(servant), slog.New(slog.DiscardHandler))
	s.isAtomic, s.policy = true, lossPolicy{"shop", f.accepted}
	p := newPrimary(s, config{build: "v", log: f.log, snapshots: f.snapshots, marks: snapshotThresholds{1 << 30, 1 << 30}, logger: f.logged.Logger()})
	p.saveEvery = f.saveEvery
	p.isChosen = func(context.Context) (bool, error) { return f.chosen.Load() == p, nil }
	f.chosen.CompareAndSwap(nil, p)
	ctx, cancel := context.WithCancel(f.t.Context())
	wait := p.start(ctx)
	stop := sync.OnceValue(func() error { cancel(); return wait() })
	f.t.Cleanup(func() { stop() })
	if err := p.join(ctx); err != nil {
		f.t.Fatal(err)
	}
	return &site{engine: p, front: front(servant, p), stop: stop}
}

func (f *primaries) choose(s *site) { f.chosen.Store(s.engine.(*primary)) }

// mustCall returns the result of a call that has to succeed.
func (f *primaries) mustCall(s *site, method string, args ...any) any {
	f.t.Helper()
	result, err := s.call(f.t.Context(), method, args...)
	if err != nil {
		f.t.Fatalf("%s%v: %v", method, args, err)
	}
	return result
}

// shelf has a method that changes the state before it fails in some way.
type shelf struct {
	Items map[string]int
	Extra any
	Runs  map[string]int `json:"-"`
}

func newShelf() *shelf { return &shelf{Items: map[string]int{}, Runs: map[string]int{}} }

func (s *shelf) Add(item string) (any, error) {
	s.Runs[item]++
	s.Items[item]++
	switch item {
	case "error":
		return nil, python.ValueError.New("sold out")
	case "panic":
		panic("no such item")
	case "exit":
		runtime.Goexit()
	case "unsavable":
		s.Extra = make(chan int)
	case "unsendable":
		return make(chan int), nil
	}
	return s.Items[item], nil
}

func (s *shelf) List() string { return strings.Join(slices.Sorted(maps.Keys(s.Items)), " ") }

// ownShelf has its own Snapshot and Restore.
type ownShelf struct {
	*shelf
	snapshots int
}

func (s *ownShelf) Snapshot() ([]byte, error) {
	s.snapshots++
	return json.Marshal(s.shelf)
}

func (s *ownShelf) Restore(state []byte) error {
	*s.shelf = shelf{Runs: s.Runs}
	return json.Unmarshal(state, s.shelf)
}

// addTogether queues calls as one batch, and returns their errors.
func (f *primaries) addTogether(s *site, numbers []failover.Number, items []string) []error {
	p, errs := s.engine.(*primary), make([]error, len(items))
	p.enter(f.t.Context())
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() { _, errs[i] = s.numbered(f.t.Context(), numbers[i], "add", item) })
		time.Sleep(time.Millisecond)
	}
	p.exit()
	calls.Wait()
	return errs
}

func nextNumbers(n int) (list []failover.Number) {
	for range n {
		number, _ := new(failover.Numbers).Next()
		list = append(list, number)
	}
	return list
}

func TestAtomicBatch(t *testing.T) {
	t.Parallel()
	items := []string{"tea", "error", "panic", "exit", "unsavable", "unsendable", "coffee"}
	wantErrors := []string{"", "sold out", "no such item", "Goexit", "add() was undone", "cannot be sent", ""}
	for name, wrap := range map[string]func(*shelf) any{
		"default JSON": func(s *shelf) any { return s },
		"own methods":  func(s *shelf) any { return &ownShelf{shelf: s} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f, first, second := newPrimaries(t), newShelf(), newShelf()
				a, b := f.start(wrap(first)), f.start(wrap(second))
				for range 100 { // The gate then admits many calls at once.
					a.call(t.Context(), "add", "error")
				}
				clear(first.Runs)
				numbers, before := nextNumbers(len(items)), f.log.count(nil)
				check := func(s *site) {
					t.Helper()
					for i, err := range f.addTogether(s, numbers, items) {
						if (err == nil) != (wantErrors[i] == "") || err != nil && !strings.Contains(err.Error(), wantErrors[i]) {
							t.Errorf("%s: got %v, want %q", items[i], err, wantErrors[i])
						}
					}
				}
				check(a)
				if commits := f.log.count(nil) - before; commits != 1 {
					t.Errorf("the batch took %d commits, want 1", commits)
				}
				f.choose(b)
				check(b) // These are retries.
				if got := f.mustCall(b, "list"); got != "coffee tea" {
					t.Errorf("after a failover the items are %q, want coffee and tea", got)
				}
				for _, item := range items {
					if runs := first.Runs[item] + second.Runs[item]; runs != 1 {
						t.Errorf("%s ran %d times", item, runs)
					}
				}
			})
		})
	}
}

func TestAtomicWithSaveEvery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, object := newPrimaries(t), newShelf()
		f.saveEvery = time.Second
		a, b := f.start(object), f.start(newShelf())
		for _, item := range []string{"tea", "error", "unsavable", "coffee"} {
			a.call(t.Context(), "add", item)
		}
		time.Sleep(2 * time.Second)
		a.stop()
		f.choose(b)
		if got := f.mustCall(b, "list"); got != "coffee tea" || object.Runs["tea"] != 1 {
			t.Errorf("got the items %q after the runs %v, want coffee and tea after one each", got, object.Runs)
		}
	})
}

func TestAtomicWriteTakesOneSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, object := newPrimaries(t), &ownShelf{shelf: newShelf()}
		a := f.start(object)
		f.mustCall(a, "add", "tea")
		before := object.snapshots
		f.mustCall(a, "add", "tea")
		if got := object.snapshots - before; got != 1 {
			t.Errorf("got %d snapshots, want 1", got)
		}
	})
}

func TestReplicaThatCannotUndoStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, merging := newPrimaries(t), &mergingShelf{*newShelf()}
		a, b := f.start(merging), f.start(newShelf())
		f.mustCall(a, "add", "tea")
		number := nextNumbers(1)[0]
		if _, err := a.numbered(t.Context(), number, "add", "error"); !errors.Is(err, python.ValueError) {
			t.Errorf("got %v, want the method's error", err)
		}
		<-a.ended()
		wantNotReproduced(t, a.stop())
		f.choose(b)
		if _, err := b.numbered(t.Context(), number, "add", "coffee"); !errors.Is(err, python.ValueError) {
			t.Errorf("a retry: got %v, want the first error", err)
		}
		if got := f.mustCall(b, "list"); got != "tea" {
			t.Errorf("got the items %q, want tea", got)
		}
	})
}

// mergingShelf has a Restore that keeps the items which it had.
type mergingShelf struct{ shelf }

func (s *mergingShelf) Snapshot() ([]byte, error)  { return json.Marshal(s) }
func (s *mergingShelf) Restore(state []byte) error { return json.Unmarshal(state, s) }
