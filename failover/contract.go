package failover

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// agreed returns what the caller and the server declare of a method together: the more permissive
// of the two about repeating and hedging, and the shorter deadline.
func mergeContracts(caller, server expose.Contract) expose.Contract {
	c := mayRepeat(caller.Repeat(), server.Repeat())
	if caller|server == c {
		return c // mostly: neither says more
	}
	if caller.MayHedge() || server.MayHedge() {
		c = c.Hedged()
	}
	deadline, other := caller.Deadline(), server.Deadline()
	if deadline == 0 || other > 0 && other < deadline {
		deadline = other
	}
	return c.Within(deadline)
}

func mayRepeat(caller, server expose.Contract) expose.Contract {
	switch {
	case caller == expose.Once || caller == expose.Numbered: // only the server can know what became of calls
		return server
	case server == expose.Once && caller != expose.Plain:
		return caller
	}
	return max(caller, server)
}

// isRepeatable reports whether a call whose outcome is unknown may be sent again at once.
func isRepeatable(c expose.Contract) bool {
	return c.Repeat() == expose.Idempotent || c.Repeat() == expose.ReadOnly || c.Repeat() == expose.Numbered
}

// batchContract is that of calls that run one after the other.  Twice A and B is A, B, A, B: even
// if both are idempotent, B may depend on what A does to what B has changed.  With one of them
// among calls that change nothing there is no such thing.  A batch has no deadline of its own.
func batchContract(methods []string, contract func(method string) expose.Contract) expose.Contract {
	all := expose.ReadOnly
	for _, method := range methods {
		switch contract(method).Repeat() {
		case expose.ReadOnly:
			continue
		case expose.Idempotent:
			if all == expose.ReadOnly {
				all = expose.Idempotent
				continue
			}
		}
		return expose.Plain
	}
	return all
}

// within ends the call when a declared deadline has passed since it began.  That replaces
// [Options].CallTimeout, but not an earlier deadline of the caller.
func (c *call) within(d time.Duration) {
	if d <= 0 {
		return
	}
	declared := c.p.epoch.Add(time.Duration(c.begun) + d)
	if !c.bounded || declared.Before(c.deadline) {
		c.deadline, c.bounded = declared, true
	}
}
