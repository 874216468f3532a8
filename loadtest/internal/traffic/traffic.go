// Package traffic generates calls at a given load and records their latency.  It knows nothing of
// what is called: a [Work] is a function.  All times come from the time package, so that a test can
// run it in virtual time (testing/synctest).
//
// In a closed loop each caller makes its next call when the previous one has ended.  In an open
// loop calls are due at fixed times, regardless of earlier ones, and latency counts from the due
// time.  So a stall of a second shows in all calls that were due in that second, not in just one;
// this avoids Gil Tene's coordinated omission.
//
// [Run] generates the load, and a [Recorder] aggregates the results by interval, by phase, by
// workload and in total.
package traffic

import (
	"context"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

// Result is the outcome of one call.
type Result struct {
	Fate  ledger.Fate
	Error string // the kind of failure, one of a few words; empty if the call was good
}

// noReply is the default kind of a failure whose Result has no Error.
const noReply = "no reply"

// failure is the kind of failure, and empty if the call was good.
func (r Result) failure() string {
	if r.Error == "" && r.Fate != ledger.Acked && r.Fate != ledger.Sent {
		return noReply
	}
	return r.Error
}

// Work is one workload: a kind of call.
type Work struct {
	Name   string
	Weight int // its share of the calls, relative to the others; 1 to 1,000,000
	// Call makes one call, and returns soon after ctx ends.  It is called concurrently.  It must
	// enforce its own timeout: a call that never ends blocks its caller, and Run, for as long as
	// ctx lasts.
	Call func(ctx context.Context, id ledger.ID) Result
	// NeedsDue makes [Due] available to Call, at the cost of two allocations for each call.
	NeedsDue bool
}

const maxWeight = 1_000_000

func validateWorks(works []Work) error {
	if len(works) == 0 {
		return errors.New("traffic: works: got none: give at least one")
	}
	seen := make(map[string]bool)
	for i, w := range works {
		switch {
		case w.Name == "":
			return fmt.Errorf("traffic: work %d: got no name: give it one", i)
		case seen[w.Name]:
			return fmt.Errorf("traffic: work %q: got it twice: give each a name of its own", w.Name)
		case w.Weight < 1 || w.Weight > maxWeight:
			return fmt.Errorf("traffic: work %q: weight: got %d: give 1 to %d", w.Name, w.Weight, maxWeight)
		case w.Call == nil:
			return fmt.Errorf("traffic: work %q: got no function: give it a Call", w.Name)
		}
		seen[w.Name] = true
	}
	return nil
}
