package failover

import (
	"github.com/pyro-cluster/pyro-cluster/core"
)

// Observer receives the events of group proxies, for metrics (package metrics has one for
// Prometheus).  One Observer may serve any number of proxies.  The events of the connections to
// members go to the observer in Options.Proxy.
type Observer interface {
	// Group returns the observer of one group.  Each proxy calls it once.
	Group(name string) GroupObserver
}

// GroupObserver observes the proxies of one group.  Its methods are called concurrently, on the
// path of every call: they must be fast, and must not block or panic.
type GroupObserver interface {
	// ObserveCall is called once per call, after its last attempt.  The byte counts are zero.
	core.CallObserver
	ObserveEvent(e Event)
}

// Event is something that happened during a call, or to a member.
type Event uint8

// The events.
const (
	EventAttempt     Event = iota // an attempt begins, the first of a call or a retry
	EventRetry                    // the attempt is a retry; reported in addition to EventAttempt
	EventHedge                    // a hedged attempt goes to a second member
	EventBudgetEmpty              // a retry waits because the retry budget is exhausted
	EventEjected                  // a member is ejected after a failure
	EventReturned                 // a member that had been ejected answered a call again
)

// observe reports an event to the observer, if there is one.
func (p *Proxy) observe(e Event) {
	if p.observer != nil {
		p.observer.ObserveEvent(e)
	}
}
