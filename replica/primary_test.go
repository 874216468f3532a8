package replica

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// pair is an object of which one replica works.
type pair struct {
	*testbed
	a, b   *site
	chosen atomic.Value // whom the name server has chosen
}

func newPair(t *testing.T, saveEvery time.Duration) *pair {
	p := &pair{testbed: newTestbed(t)}
	p.chosen.Store("a")
	p.a, p.b = p.start("a", saveEvery), p.start("b", saveEvery)
	return p
}

func (p *pair) start(name string, saveEvery time.Duration) *site {
	return p.serve(&bank{}, func(s *state) engine {
		e := newPrimary(s, p.config(p.log))
		e.saveEvery = saveEvery
		e.isChosen = func(context.Context) (bool, error) { return p.chosen.Load() == name, nil }
		return e
	})
}

func TestStandby(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		var numbers failover.Numbers
		n, _ := numbers.Next()
		if got, err := p.a.numbered(t.Context(), n, "deposit", "irmen", 10); got != int64(10) || err != nil {
			t.Fatalf("got %v, %v, want 10", got, err)
		}
		mustRefuse := func(s *site) {
			t.Helper()
			_, err1 := s.call(t.Context(), "deposit", "irmen", 100)
			_, err2 := s.call(t.Context(), "balance", "irmen")
			if !errors.Is(err1, python.ConnectionClosedError) || !errors.Is(err2, python.ConnectionClosedError) {
				t.Errorf("calls of a replica that stands by: got %v and %v, want ConnectionClosedErrors", err1, err2)
			}
		}
		mustRefuse(p.b)
		if p.b.bank.Calls != 0 {
			t.Errorf("the one that stands by ran %d calls", p.b.bank.Calls)
		}
		p.chosen.Store("b") // it does not matter whether a is dead
		if got, err := p.b.numbered(t.Context(), n, "deposit", "irmen", 10); got != int64(10) || err != nil {
			t.Errorf("the call sent again: got %v, %v, want the first result, 10", got, err)
		}
		if got, err := p.b.call(t.Context(), "deposit", "irmen", 1); got != int64(11) || err != nil {
			t.Errorf("the next call: got %v, %v, want 11", got, err)
		}
		mustRefuse(p.a)
		p.chosen.Store("a")
		if got, calls := p.a.accounts(t); got["irmen"] != 11 || calls != 2 {
			t.Errorf("got %v after %d calls, want 11 after 2", got, calls)
		}
	})
}

// A replica that was replaced, and has not heard of it, cannot save what it did.  Its caller is
// told to go elsewhere, and nothing of it is seen later.
func TestReplacedReplicaIsFenced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		log := &pausedLog{eventLog: p.log}
		p.a = p.serve(&bank{}, func(s *state) engine {
			e := newPrimary(s, p.config(log))
			e.isChosen = func(context.Context) (bool, error) { return p.chosen.Load() == "a", nil }
			return e
		})
		if _, err := p.a.call(t.Context(), "deposit", "irmen", 10); err != nil {
			t.Fatal(err)
		}
		resume := log.pause()
		p.chosen.Store("b")
		p.b.engine.(*primary).timeoutForHolder = func(context.Context, string) time.Duration { return 0 } // a is listed as dead
		if _, err := p.b.call(t.Context(), "deposit", "irmen", 1); err != nil {
			t.Fatal(err)
		}
		if _, err := p.a.call(t.Context(), "deposit", "irmen", 100); !errors.Is(err, python.ConnectionClosedError) {
			t.Errorf("got %v, want a ConnectionClosedError", err)
		}
		if p.a.bank.Accounts["irmen"] != 110 {
			t.Fatalf("the replica that was replaced has %v: it heard of that, and the test says nothing", p.a.bank.Accounts)
		}
		resume()
		p.chosen.Store("a")
		if got, _ := p.a.accounts(t); got["irmen"] != 11 {
			t.Errorf("got %v, want 11", got)
		}
	})
}

// The same, but the replica hears that it was replaced while it is about to save.
func TestReplacedReplicaHearsOfIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		if _, err := p.a.call(t.Context(), "deposit", "irmen", 10); err != nil {
			t.Fatal(err)
		}
		p.a.bank.onSnapshot = func() {
			p.a.bank.onSnapshot = nil
			p.chosen.Store("b")
			if _, err := p.b.call(t.Context(), "deposit", "irmen", 1); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second)
		}
		if _, err := p.a.call(t.Context(), "deposit", "irmen", 100); !errors.Is(err, python.ConnectionClosedError) {
			t.Errorf("got %v, want a ConnectionClosedError", err)
		}
		if got, _ := p.b.accounts(t); got["irmen"] != 11 {
			t.Errorf("got %v, want 11", got)
		}
		p.chosen.Store("c")
		if got, _ := p.start("c", 0).accounts(t); got["irmen"] != 11 {
			t.Errorf("a new replica: got %v, want 11", got)
		}
	})
}

// What could not be saved is undone.
func TestStateThatIsNotSaved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		p.a.accounts(t) // it works from now on
		full := errors.New("disk full")
		p.log.set(func(l *fakeLog) { l.refuse = full })
		if _, err := p.a.call(t.Context(), "deposit", "irmen", 10); !errors.Is(err, full) {
			t.Errorf("got %v, want %v", err, full)
		}
		p.log.set(func(l *fakeLog) { l.refuse = nil })
		if got, calls := p.a.accounts(t); len(got) != 0 || calls != 0 {
			t.Errorf("got %v after %d calls, want nothing", got, calls)
		}
	})
}

func TestPrimaryThatStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		p.a.accounts(t)
		p.log.set(func(l *fakeLog) { l.delay = time.Hour })
		answer := make(chan error, 1)
		go func() {
			_, err := p.a.call(t.Context(), "deposit", "irmen", 1)
			answer <- err
		}()
		synctest.Wait() // it is being saved
		p.a.stop()
		if err := <-answer; !errors.Is(err, python.ConnectionClosedError) {
			t.Errorf("got %v, want a ConnectionClosedError", err)
		}
	})
}

func TestSaveEvery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, time.Second)
		p.a.accounts(t)
		before := p.log.count(&p.log.wrote)
		for range 100 {
			if _, err := p.a.call(t.Context(), "deposit", "irmen", 1); err != nil {
				t.Fatal(err)
			}
		}
		if p.log.count(&p.log.wrote) != before {
			t.Errorf("%d events were written before the answers", p.log.count(&p.log.wrote)-before)
		}
		time.Sleep(2 * time.Second)
		if p.log.count(&p.log.wrote) != before+1 {
			t.Errorf("%d events were written in two seconds, want 1", p.log.count(&p.log.wrote)-before)
		}
		if _, err := p.a.call(t.Context(), "deposit", "irmen", 1); err != nil {
			t.Fatal(err)
		}
		if err := p.a.leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		p.a.stop()
		p.chosen.Store("b")
		if got, _ := p.b.accounts(t); got["irmen"] != 101 {
			t.Errorf("after an orderly end: got %v, want 101", got)
		}
	})
}

// States that are larger than an event come in parts, and old ones are purged.
func TestLargeStates(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		p.a.stop()
		p.marks.bytes = 10 * maxEventBytes
		p.a = p.start("a", 0)
		name := strings.Repeat("x", maxEventBytes/2)
		for i := range 20 {
			if _, err := p.a.call(t.Context(), "deposit", name+string(rune('a'+i%5)), 1); err != nil {
				t.Fatal(err)
			}
		}
		if n := p.log.count(nil); n > 20 {
			t.Errorf("the log has %d events, want 20 at most", n)
		}
		p.chosen.Store("c")
		c := p.start("c", 0)
		if got, calls := c.accounts(t); len(got) != 5 || calls != 20 {
			t.Errorf("got %d accounts after %d calls, want 5 after 20", len(got), calls)
		}
	})
}

// Replicas of one object that were told to work differently say so.
func TestMixedKinds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, 0)
		p.a.accounts(t)
		s := newState(&bank{}, nil, p.config(nil).logger)
		m := newMember(s, p.config(p.log))
		if err := m.start(t.Context())(); err == nil || !strings.Contains(err.Error(), "Primary") {
			t.Errorf("got %v, want that the option differs", err)
		}
		w := newTestbed(t)
		if _, err := w.start(&bank{}).call(t.Context(), "deposit", "irmen", 1); err != nil {
			t.Fatal(err)
		}
		if err := newPrimary(newState(&bank{}, nil, w.config(nil).logger), w.config(w.log)).start(t.Context())(); err == nil || !strings.Contains(err.Error(), "Primary") {
			t.Errorf("got %v, want that the option differs", err)
		}
	})
}

func TestSaveEveryLosesOnlyUnsavableCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, time.Second)
		for _, account := range []string{"joe", "unsavable", "joe"} {
			p.a.deposit(t, account, 10)
		}
		time.Sleep(2 * time.Second)
		p.chosen.Store("b")
		p.b.wantBalance(t, 20)
	})
}
