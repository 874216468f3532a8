package conductor

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TestQuietObjectIsSaved checks that a new version of the class would not replay an old call.
func TestQuietObjectIsSaved(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		w.deposit(w.proxy("a", "bank"), "deposit", 1, 1)
		time.Sleep(2 * saveWithin)
		if s := w.agree(1); s.Saved < s.Answered {
			t.Errorf("saved through %d, want at least %d", s.Saved, s.Answered)
		}
	})
}

// TestSilentDivergence has a member whose state differs though all its answers were right.
func TestSilentDivergence(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		w.deposit(w.proxy("a", "bank"), "deposit", 1, 1)
		w.agree(1)
		w.members["y"].bank.SetState(map[string]int{"irmen": 7})
		time.Sleep(time.Minute)
		if s := w.agree(1); s.Repaired != 1 {
			t.Errorf("%d members were repaired, want 1", s.Repaired)
		}
	})
}

// TestReadsAvoidHungMember checks that only one read waits for a member that hangs.
func TestReadsAvoidHungMember(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p, over := w.proxy("a", "bank"), make(chan struct{})
		w.status()
		w.members["x"].hangs.Store(&over)
		defer close(over)
		start := time.Now()
		for range 12 {
			if err := p.Call(w.Context(), "balance", nil, "irmen"); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(start); took >= 2*stallAfter {
			t.Errorf("12 reads took %v of simulated time, want one wait of %v", took, stallAfter)
		}
	})
}

// TestSkipBlockingCall drops a call that no member answers.  It stays dropped for the next leader,
// though the record with which its engine began was purged.
func TestSkipBlockingCall(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		p, over, failed := w.proxy("b", "bank"), make(chan struct{}), make(chan error)
		w.deposit(p, "deposit", 1, 1)
		time.Sleep(2 * comparePause)
		for _, m := range w.members {
			m.hangs.Store(&over)
		}
		go func() { failed <- p.Call(w.Context(), "deposit", nil, "irmen", 100) }()
		time.Sleep(2 * BlockedAfter)
		if s := w.nodes["a"].service.Stats().Objects[0]; s.Blocked == nil || s.Blocked.Method != "deposit" {
			t.Errorf("got status %+v, want a blocked deposit", s)
		}
		if err := w.proxy("a", ObjectID).Call(w.Context(), "skip", nil, "bank"); err != nil {
			t.Error(err)
		}
		close(over)
		if err := <-failed; !errors.Is(err, python.PyroError) || !strings.Contains(err.Error(), "replicate skip") {
			t.Errorf("got %v, want an error that names replicate skip", err)
		}
		w.elect("b")
		w.deposit(p, "deposit", 1, 2)
		w.agree(2)
	})
}
