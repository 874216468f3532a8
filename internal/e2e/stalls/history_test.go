package stalls

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// margin is how late a call may end on a busy machine.  A call that waits for the end of a full
// stall, or for the kernel's timeout, is later than that.
const margin = 6 * time.Second

// outcome is what a client was told.  The texts are those of core.CallOutcome, and one more.
type outcome string

const (
	accepted    outcome = "ok"
	notExecuted outcome = "not executed"
	unknown     outcome = "unknown"
	raised      outcome = "executed"
	wrongResult outcome = "wrong result"
)

type result struct {
	outcome outcome
	text    string // of the error
}

// run is a server's record of a method that has run.
type run struct {
	id       int
	isIntact bool // the arguments belong together
}

// entry is a call that has ended.
type entry struct {
	call
	result
	took time.Duration
}

// history has the calls of one cell.
type history struct {
	lastID atomic.Int64

	mu      sync.Mutex
	entries []entry
}

// call gives a call its id, makes it, and records it.
func (h *history) call(by client, c call) result {
	c.id = int(h.lastID.Add(1))
	start := time.Now()
	r := by.call(c)
	took := time.Since(start)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.entries = append(h.entries, entry{c, r, took})
	return r
}

func countByID(runs []run) map[int]int {
	counts := make(map[int]int)
	for _, r := range runs {
		counts[r.id]++
	}
	return counts
}

// isDelivered reports whether each accepted call has run.  No call may be in flight.
func (h *history) isDelivered(runs []run) bool {
	counts := countByID(runs)
	return !slices.ContainsFunc(h.entries, func(e entry) bool { return e.outcome == accepted && counts[e.id] == 0 })
}

// violation returns the rule that a call has broken, or "".
func (e entry) violation(runs int) string {
	switch {
	case e.outcome == wrongResult:
		return "got a result that is not their own"
	case e.outcome == raised:
		return "got an exception that no method has raised"
	case e.outcome == accepted && runs == 0:
		return "were accepted and never ran"
	case e.outcome == notExecuted && runs > 0:
		return "ran and were reported as not executed"
	case e.method != hedged && runs > 1:
		return "ran twice"
	case e.took > e.timeout+margin:
		return "outlived their timeout"
	}
	return ""
}

// check reports each broken rule once, with an example.  No call may be in flight.
func (h *history) check(t *testing.T, runs []run) {
	broken := make(map[string][]string)
	for _, r := range runs {
		if !r.isIntact {
			const rule = "ran with other arguments than their own"
			broken[rule] = append(broken[rule], fmt.Sprint("call ", r.id))
		}
	}
	counts := countByID(runs)
	outcomes := make(map[outcome]int)
	for _, e := range h.entries {
		outcomes[e.outcome]++
		if rule := e.violation(counts[e.id]); rule != "" {
			broken[rule] = append(broken[rule], fmt.Sprintf("%v, which ended after %v with %v", e.call, e.took, e.result))
		}
	}
	t.Logf("outcomes: %v; second runs: %d", outcomes, len(runs)-len(counts))
	for rule, examples := range broken {
		t.Errorf("%d calls %s, such as %s", len(examples), rule, examples[0])
	}
}
