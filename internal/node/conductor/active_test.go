package conductor

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TestCalls has clients of both nodes call the object in all ways that there are.
func TestCalls(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		a, b := w.proxy("a", "bank"), w.proxy("b", "bank")
		w.deposit(a, "deposit", 1, 1)
		w.deposit(b, "deposit", 2, 3)
		if err := b.CallOneway(w.Context(), "deposit", "irmen", 3); err != nil {
			t.Error(err)
		}
		w.deposit(b, "deposit", 0, 6)
		batch := b.Batch()
		batch.Call("deposit", "irmen", 4)
		batch.Call("deposit", "irmen", 5)
		var results []any
		for result, err := range batch.Do(w.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			results = append(results, result)
		}
		if len(results) != 2 || results[1] != int64(15) {
			t.Errorf("batch: got %v, want 10 and 15", results)
		}
		for range 6 {
			var got int
			if err := a.Call(w.Context(), "balance", &got, "irmen"); err != nil || got != 15 {
				t.Errorf("balance %d, %v, want 15", got, err)
			}
		}
		if n := w.members["x"].bank.reads.Load() + w.members["y"].bank.reads.Load() + w.members["z"].bank.reads.Load(); n != 6 {
			t.Errorf("members have read %d times, want 6", n)
		}
		err := b.Call(w.Context(), "deposit", nil, "irmen", "much")
		if !errors.Is(err, python.TypeError) {
			t.Errorf("a call that raises: got %v, want a TypeError", err)
		}
		err = b.Call(w.Context(), "names", nil)
		if !errors.Is(err, python.TypeError) || !strings.Contains(err.Error(), "item streams") {
			t.Errorf("a method that returns an iterator: got %v, want a TypeError that says so", err)
		}
		err = b.Call(w.Context(), "deposit", nil, strings.Repeat("x", maxLoggedCallBytes), 1)
		if !errors.Is(err, python.MessageTooLargeError) {
			t.Errorf("a large call: got %v, want a MessageTooLargeError", err)
		}
		if s := w.agree(15); len(s.Different) > 0 || s.Repaired > 0 {
			t.Errorf("status %+v, want no disagreement", s)
		}
	})
}

// TestTogether has many clients at once.  Each gets the answer to its own call.
func TestTogether(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		const clients, calls = 20, 10
		answers := make(chan int, clients*calls)
		var wg sync.WaitGroup
		for i := range clients {
			p := w.proxy([]string{"a", "b"}[i%2], "bank")
			wg.Go(func() {
				for range calls {
					var got int
					if err := p.Call(w.Context(), "deposit", &got, "irmen", 1); err != nil {
						t.Error(err)
					}
					answers <- got
				}
			})
		}
		wg.Wait()
		close(answers)
		seen := make(map[int]bool)
		for a := range answers {
			seen[a] = true
		}
		if len(seen) != clients*calls {
			t.Errorf("%d different balances, want %d", len(seen), clients*calls)
		}
		w.agree(clients * calls)
	})
}

// TestLargeState has a state and an answer that take several events and messages.
func TestLargeState(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("b", "bank")
		name := strings.Repeat("x", 100<<10)
		for i := range 10 {
			if err := p.Call(w.Context(), "deposit", nil, name[i:], 1); err != nil {
				t.Fatal(err)
			}
		}
		w.deposit(p, "deposit", 7, 7)
		w.members["z"].kill()
		w.deposit(p, "slowly", 1, 8) // after which the state is saved
		for range 100 {
			w.deposit(p, "deposit", 0, 8)
			time.Sleep(10 * time.Millisecond)
		}
		w.start("z")
		if s := w.agree(8); s.Saved == 0 || s.StateBytes < 900<<10 {
			t.Errorf("status %+v, want a saved state of a megabyte", s)
		}
		var state map[string]int
		if err := p.Call(w.Context(), "get_state", &state); err != nil || len(state) != 11 {
			t.Errorf("state of %d names, %v, want 11", len(state), err)
		}
		w.elect("b") // which finds the state in the log
		w.deposit(w.proxy("a", "bank"), "deposit", 1, 9)
		w.agree(9)
	})
}

// TestMembersDie kills one member after the other.  The last one, and then a new one, know
// everything.
func TestMembersDie(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("b", "bank")
		w.deposit(p, "deposit", 1, 1)
		w.members["x"].kill()
		w.deposit(p, "deposit", 1, 2)
		w.members["y"].kill()
		w.deposit(p, "deposit", 1, 3)
		w.start("x")
		for w.members["x"].bank.GetState()["irmen"] != 3 {
			time.Sleep(time.Millisecond)
		}
		w.members["z"].kill()
		w.deposit(p, "deposit", 1, 4)
		w.members["x"].kill()
		start := time.Now()
		err := p.Call(w.Context(), "deposit", nil, "irmen", 1)
		if took := time.Since(start); !errors.Is(err, python.ConnectionClosedError) || took > memberTimeout+time.Second {
			t.Errorf("without members: got %v after %v, want a ConnectionClosedError after %v", err, took, memberTimeout)
		}
		if err := p.Call(w.Context(), "deposit", nil, "irmen", 1); err == nil || core.OutcomeOf(err) != core.CallNotExecuted {
			t.Errorf("without members, again: got %v, want that the call has not run", err)
		}
		for _, host := range []string{"x", "y", "z"} {
			w.start(host)
		}
		w.agree(5) // the call was kept
	})
}

// TestChangeMembers replaces a member, and ends the object.
func TestChangeMembers(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("b", "bank")
		w.deposit(p, "deposit", 1, 1)
		w.start("new")
		w.replicate("y", "z", "new")
		w.deposit(p, "deposit", 1, 2)
		w.status()
		if got := w.members["x"].bank.GetState()["irmen"]; got != 1 {
			t.Errorf("a member that was taken out has %d, want 1", got)
		}
		w.members["x"].kill()
		delete(w.members, "x")
		w.agree(2)

		var ended bool
		if err := w.proxy("b", ObjectID).Call(w.Context(), "end", &ended, "bank"); err != nil || !ended {
			t.Fatalf("end: %v, %v", ended, err)
		}
		if err := p.Call(w.Context(), "deposit", nil, "irmen", 1); !errors.Is(err, python.NamingError) {
			t.Errorf("after the end: got %v, want a NamingError", err)
		}
	})
}

// TestSharedMember refuses to make a member of one object that of a second one, until the first has
// ended.
func TestSharedMember(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		w.start("new")
		err := w.tryReplicate("shop", "new", "x")
		if want := "member PYRO:bank@x:1 belongs to bank"; !errors.Is(err, python.ValueError) || !strings.Contains(err.Error(), want) {
			t.Errorf("shop with a member of bank: got %v, want a ValueError with %q", err, want)
		}
		if err := w.proxy("a", ObjectID).Call(w.Context(), "end", nil, "bank"); err != nil {
			t.Fatal(err)
		}
		if err := w.tryReplicate("shop", "new", "x"); err != nil {
			t.Errorf("shop when bank has ended: %v", err)
		}
	})
}

// TestRights has a caller that may do with an object all but one thing.
func TestRights(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("a", ObjectID)
		for needs, call := range map[string]func() error{
			"register:bank": func() error { return w.tryReplicate("bank", "x", "y") },
			"lookup:bank":   func() error { return p.Call(w.Context(), "status", nil, "bank") },
			"remove:bank":   func() error { return p.Call(w.Context(), "end", nil, "bank") },
		} {
			w.guard.refused.Store(needs, true)
			if err := call(); !errors.Is(err, python.PermissionError) || !strings.Contains(err.Error(), needs) {
				t.Errorf("without %s: got %v, want a PermissionError", needs, err)
			}
			var names []string
			if err := p.Call(w.Context(), "list", &names); err != nil || len(names) == 0 != (needs == "lookup:bank") {
				t.Errorf("without %s: got list %q, %v", needs, names, err)
			}
			w.guard.refused.Delete(needs)
		}
		if s := w.status(); len(s.Members) != 3 {
			t.Errorf("the object has %d members, want 3 as before", len(s.Members))
		}
	})
}

// TestFailedBegin defines an object whose member never takes the state.  Nothing is left of the
// object, unless somebody else has defined it well before that was clear.
func TestFailedBegin(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		w.start("new")
		bad := func() error {
			return w.proxy("a", ObjectID).Call(w.Context(), "replicate", nil, "shop", `{"members": ["PYRO:bank@new:1"], "get": "get_state", "set": "who"}`)
		}
		objects := func() (names []string) {
			if err := w.proxy("a", ObjectID).Call(w.Context(), "list", &names); err != nil {
				t.Error(err)
			}
			return names
		}
		if err := bad(); err == nil || !strings.Contains(err.Error(), "no member of shop takes the state: PYRO:bank@new:1: who") {
			t.Errorf("got %v, want an error about the member", err)
		}
		if got := objects(); !slices.Equal(got, []string{"bank"}) {
			t.Errorf("after a failure there are %q, want bank", got)
		}

		w.start("other")
		failed := make(chan error, 1)
		go func() { failed <- bad() }()
		time.Sleep(BeginTimeout / 2)
		if err := w.tryReplicate("shop", "other"); err != nil {
			t.Error(err)
		}
		if err := <-failed; err == nil || !strings.Contains(err.Error(), "another client has changed the members of shop") {
			t.Errorf("got %v, want an error about somebody else", err)
		}
		if got := objects(); !slices.Equal(got, []string{"bank", "shop"}) {
			t.Errorf("there are %q, want bank and shop", got)
		}
	})
}

// TestMemberHangs has a member that does not answer.  Nobody waits for it, and it follows later.
func TestMemberHangs(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("a", "bank")
		w.deposit(p, "deposit", 1, 1)
		over := make(chan struct{})
		w.members["x"].hangs.Store(&over)
		for i := range 2 * maxInflight {
			w.deposit(p, "deposit", 1, i+2)
			var got int
			if err := p.Call(w.Context(), "balance", &got, "irmen"); err != nil || got != i+2 {
				t.Fatalf("balance %d, %v, want %d", got, err, i+2)
			}
		}
		w.members["x"].hangs.Store(nil)
		close(over)
		w.agree(2*maxInflight + 1)
	})
}

// TestTakeover changes the leader while calls are under way, quick ones and slow ones.  Clients of
// the other node get their answers, and each call has run once.
func TestTakeover(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("b", "bank")
		w.deposit(p, "deposit", 1, 1)
		for i, method := range []string{"slowly", "deposit", "slowly"} {
			answered := make(chan struct{})
			go func() {
				defer close(answered)
				w.deposit(p, method, 1, i+2)
			}()
			time.Sleep(time.Duration(i) * 300 * time.Millisecond)
			w.elect([]string{"b", "a"}[i%2])
			<-answered
			w.agree(i + 2)
		}
		time.Sleep(time.Minute) // calls of old connections would have ended
		w.agree(4)
	})
}

// TestDisagreement has a member that makes a mistake.  It gets the state of the others.
func TestDisagreement(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("a", "bank")
		w.members["y"].mistake.Store(5)
		if err := p.Call(w.Context(), "deposit", nil, "irmen", 1); err != nil { // the answer may be that of any member
			t.Fatal(err)
		}
		for w.members["y"].bank.GetState()["irmen"] == 0 {
			time.Sleep(time.Millisecond)
		}
		w.members["y"].mistake.Store(0)
		time.Sleep(time.Minute)
		if s := w.agree(1); s.Repaired != 1 {
			t.Errorf("%d members were repaired, want 1", s.Repaired)
		}
		if s := w.nodes["a"].service.Stats(); s.Repaired != 1 || s.Different == 0 {
			t.Errorf("counted %d repairs and %d different answers, want 1 and some", s.Repaired, s.Different)
		}
	})
}

// TestDifferentAnswers has a method that returns something else at each member, which have the same
// state.
func TestDifferentAnswers(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("a", "bank")
		w.deposit(p, "deposit", 3, 3)
		if err := p.Call(w.Context(), "who", nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if s := w.agree(3); s.Repaired != 0 || len(s.Different) != 1 || s.Different[0] != "who" {
			t.Errorf("status %+v, want different answers of who, and no repair", s)
		}
	})
}

// TestCrash has a call that ends each member that runs it.  It is left out, and the object lives
// on.
func TestCrash(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("b", "bank")
		w.deposit(p, "deposit", 1, 1)
		stop := make(chan struct{})
		supervised := make(chan struct{})
		go func() { // somebody restarts the members
			defer close(supervised)
			for {
				for host, m := range w.members {
					select {
					case <-m.served:
						w.start(host)
					default:
					}
				}
				select {
				case <-stop:
					return
				case <-time.After(10 * time.Millisecond):
				}
			}
		}()
		if err := p.Call(w.Context(), "crash", nil); !errors.Is(err, python.PyroError) || errors.Is(err, python.CommunicationError) {
			t.Errorf("got %v, want a PyroError that is not retried", err)
		}
		w.deposit(p, "deposit", 1, 2)
		w.status()
		close(stop)
		<-supervised
		w.agree(2)
		w.elect("b")
		w.deposit(p, "deposit", 1, 3)
		w.agree(3)
	})
}

// TestStoodStill has the leader stop in the midst of sending a call.  Another node takes over, and
// the first one sends the call late.  The new leader sets the member right.
func TestStoodStill(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p := w.proxy("b", "bank")
		w.deposit(p, "deposit", 1, 1)
		w.status()
		stopped, wake := make(chan struct{}), make(chan struct{})
		w.network.mu.Lock()
		w.write = func(address string) {
			if address == "y:1" {
				w.network.mu.Lock()
				w.write = nil
				w.network.mu.Unlock()
				close(stopped)
				<-wake
			}
		}
		w.network.mu.Unlock()
		w.deposit(p, "deposit", 1, 2)
		<-stopped
		w.mu.Lock()
		old := w.depose
		w.depose = nil // the old leader does not know yet
		w.mu.Unlock()
		w.elect("b")
		w.deposit(p, "deposit", 1, 3)
		w.agree(3)
		close(wake)
		for w.members["y"].bank.GetState()["irmen"] != 4 { // the call that came late
			time.Sleep(time.Millisecond)
		}
		old()
		time.Sleep(time.Second)
		w.agree(3)
	})
}
