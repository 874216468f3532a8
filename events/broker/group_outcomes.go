package broker

import (
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
)

// The node that commits the outcome of an attempt counts it for the status.

func (cs *cursors) count(id cursorID, u outcomes.Update) {
	if cs.countJobs != nil && u.Calls() > 0 {
		cs.countJobs(outcomes.Subject{Topic: id.topic, Subscription: id.name}, u)
	}
}

func (cs *cursors) countAcknowledged(id cursorID, ranges []fsm.Range) {
	var u outcomes.Update
	for _, r := range ranges {
		u.Succeeded += float64(r.Last - r.First + 1)
	}
	cs.count(id, u)
}

// countFailed counts failed attempts.  The class is their exception class, or empty if the worker
// has reported none.
func (cs *cursors) countFailed(id cursorID, class string, attempts ...protocol.Hold) {
	var u outcomes.Update
	for _, a := range attempts {
		u.AddFailure(outcomes.Attempt{Offset: a.Offset, Number: a.Attempt, Class: class})
	}
	cs.count(id, u)
}

// countVanished counts the failures that no worker has reported, as after a crash or a timeout.  It
// counts at most stored, the number of failures that the state did not have yet.
func (cs *cursors) countVanished(id cursorID, failures []fsm.Failure, stored int) {
	var vanished []protocol.Hold
	for _, f := range failures {
		if !f.Retry && !f.Running {
			vanished = append(vanished, protocol.Hold{Offset: f.Number, Attempt: f.Attempts})
		}
	}
	cs.countFailed(id, outcomes.NotAcknowledged, vanished[:min(len(vanished), stored)]...)
}

// WorkerPresence implements [jobview.Inspector].
func (cs *cursors) WorkerPresence() func(topic, subscription string) bool {
	found := map[cursorID]bool{}
	cs.mu.Lock()
	for _, m := range cs.members {
		found[m.id] = found[m.id] || !m.isSilent()
	}
	cs.mu.Unlock()
	for _, c := range cs.list() {
		found[c.id] = found[c.id] || c.awaitsLongJob()
	}
	return func(topic, subscription string) bool { return found[cursorID{topic, subscription}] }
}

// awaitsLongJob reports whether a job is kept for a worker that got it from an earlier leader.  Such a worker
// may not connect again before it has finished.
func (c *cursor) awaitsLongJob() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	return slices.ContainsFunc(c.pending.deliveries, func(x pendingDelivery) bool { return x.reserved && x.until.After(now) })
}
