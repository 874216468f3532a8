// Package counter is the replicated object that a load test calls, in Go and in Python.
//
// Its ledger is a part of its state.  A file would not do: replication runs a call on several
// members, and again after a failover, and that is correct as long as the state has the call once.
// So the ledger suffers whatever the state suffers.  A call that the state has lost is missing
// there, and one that was applied twice is there twice.
//
// Each caller numbers its calls from 0, and the ledger has ranges of consecutive numbers in the
// order in which they were applied.  It stays at one range for a caller as long as no call fails.
//
//	increment(caller, call)  adds one, and returns the total
//	read()                   the total; read-only
//	ledger()                 for each caller a list: start, end, start, end, …; read-only
//	forget(prefix)           removes the callers with that prefix from the ledger
package counter

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// ReadOnly returns the methods that change nothing.
func ReadOnly() []string { return []string{"read", "ledger"} }

// Counter is the object in Go.  It is not safe for concurrent use: package replica orders calls.
type Counter struct {
	Total   int64
	Ranges  map[string][]uint32 // start and exclusive end of each range, keyed by caller
	Padding string              // pads the state to the configured size
}

// Increment adds one.
func (c *Counter) Increment(caller string, call uint32) int64 {
	if r := c.Ranges[caller]; len(r) > 0 && r[len(r)-1] == call {
		r[len(r)-1]++
	} else {
		if c.Ranges == nil {
			c.Ranges = map[string][]uint32{}
		}
		c.Ranges[caller] = append(r, call, call+1)
	}
	c.Total++
	return c.Total
}

// Read returns the total.
func (c *Counter) Read() int64 { return c.Total }

// Ledger returns a copy of the ranges.
func (c *Counter) Ledger() map[string][]uint32 {
	ranges := maps.Clone(c.Ranges)
	for caller, r := range ranges {
		ranges[caller] = slices.Clone(r)
	}
	return ranges
}

// Forget removes the ranges of the callers whose names begin with prefix.
func (c *Counter) Forget(prefix string) {
	maps.DeleteFunc(c.Ranges, func(caller string, _ []uint32) bool { return strings.HasPrefix(caller, prefix) })
}

// Snapshot implements [replica.Object].
func (c *Counter) Snapshot() ([]byte, error) { return json.Marshal(c) }

// Restore implements [replica.Object].
func (c *Counter) Restore(state []byte) error {
	*c = Counter{}
	return json.Unmarshal(state, c)
}

// Serve serves c as a replica of the object name until ctx ends.  It is not a method of Counter,
// since clients could then call it.
func Serve(ctx context.Context, c *Counter, name string, opts replica.Options) error {
	opts.Object.Contracts = map[string]expose.Contract{}
	for _, method := range ReadOnly() {
		opts.Object.Contracts[method] = expose.ReadOnly
	}
	return replica.Serve(ctx, name, c, opts)
}
