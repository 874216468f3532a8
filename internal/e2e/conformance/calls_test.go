//go:build conformance

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// action is what a method of the service does, between the two lines that it writes to the journal.
type action struct {
	name string
	arg  any
}

var (
	nothing = action{}
	raise   = action{name: "raise"} // a ValueError with the id of the call
	crash   = action{name: "panic"} // a panic in Go, a RuntimeError in Python
)

func sleep(d time.Duration) action { return action{"sleep", d.Milliseconds()} }

// holdGIL sleeps while no other thread of a Python server runs.
func holdGIL(d time.Duration) action { return action{"hold", d.Milliseconds()} }

// callTwice writes ID.1 and ID.2 to another object.  Python does that with a stock proxy.
func callTwice(other *testbed) action { return action{"call", other.name} }

// gate returns an action that blocks until open is called.
func (w *testbed) gate(t *testing.T) (wait action, open func()) {
	name := newID("gate")
	return action{"gate", name}, func() { must(t, os.WriteFile(filepath.Join(w.dir, name), nil, 0o600)) }
}

var ids atomic.Int64

func newID(prefix any) string { return fmt.Sprint(prefix, "-", ids.Add(1)) }

// begin starts a call of a method that takes an action: write, read, notify, added, changed or
// removed.  It returns the call's id, and a function that waits for its reply.
func (c *client) begin(timeout time.Duration, method string, a action) (id string, wait func() reply) {
	id = newID(c.kind)
	wait = sync.OnceValue(func() reply {
		r := c.invoke(timeout, method, id, a.name, a.arg)
		r.ID = id
		return r
	})
	go wait()
	return id, wait
}

// do makes such a call with a generous timeout.
func (c *client) do(method string, a action) reply {
	_, wait := c.begin(generous, method, a)
	return wait()
}

// want checks the outcome, and that a result is that of this call.
func (r reply) want(t *testing.T, outcomes ...string) reply {
	t.Helper()
	if !slices.Contains(outcomes, r.Outcome) || r.ID != "" && r.Value != nil && r.Value != r.ID {
		t.Errorf("got %+v, want the outcome %q", r, outcomes)
	}
	return r
}

// journal returns the members that have recorded an event, "start" or "end", by the id of the call.
func (w *testbed) journal(t *testing.T, event string) map[string][]int {
	text, err := os.ReadFile(filepath.Join(w.dir, "journal"))
	must(t, err)
	members := make(map[string][]int)
	for line := range strings.Lines(string(text)) {
		var id string
		var member int
		if _, err := fmt.Sscanf(line, event+" %s %d\n", &id, &member); err == nil {
			members[id] = append(members[id], member)
		}
	}
	return members
}

// awaitStart waits until a call runs, and returns the member that began first.
func (w *testbed) awaitStart(t *testing.T, id string) int {
	t.Helper()
	eventually(t, id+" runs", func() bool { return len(w.journal(t, "start")[id]) > 0 })
	return w.journal(t, "start")[id][0]
}

// wantKept compares the replies to writes with the state of a replicated object: it has each
// acknowledged write once, none twice, and none that failed.
func (w *testbed) wantKept(t *testing.T, writes ...reply) {
	t.Helper()
	if !w.kind.in(replicated) {
		return
	}
	state, _ := w.groupProxy(t)(generous, "kept").want(t, succeeded).Value.([]any)
	kept := make(map[any]int)
	for _, id := range state {
		kept[id]++
	}
	for _, r := range writes {
		if n := kept[r.ID]; n > 1 || r.Outcome != unknown && (n == 1) != (r.Outcome == succeeded) {
			t.Errorf("the state has %+v %d times", r, n)
		}
	}
}

// wantOnce is wantKept, and also checks the journal: no write ran twice, and none ran that was
// reported as not executed.  In active mode all members run a write, and again at each replay.
func (w *testbed) wantOnce(t *testing.T, writes ...reply) {
	t.Helper()
	w.wantKept(t, writes...)
	starts := w.journal(t, "start")
	for _, r := range writes {
		if n := len(starts[r.ID]); n > 1 && !w.kind.in(activeMode) || r.Outcome != unknown && (n == 0) != (r.Outcome == notExecuted) {
			t.Errorf("%+v ran on the members %v", r, starts[r.ID])
		}
	}
}

// underWrites calls change while each client makes one write after the other, and returns the replies.
func (w *testbed) underWrites(a action, change func()) (replies []reply) {
	var (
		mu      sync.Mutex
		writers sync.WaitGroup
		done    atomic.Bool
	)
	for _, c := range w.clients {
		writers.Go(func() {
			for last := false; !last; time.Sleep(50 * time.Millisecond) {
				last = done.Load()
				r := c.do("write", a)
				mu.Lock()
				replies = append(replies, r)
				mu.Unlock()
			}
		})
	}
	defer writers.Wait()
	defer done.Store(true)
	change()
	return
}
