package simulation

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
)

// checkPlannedChanges transfers leadership, and stops nodes and members gracefully, one at a time and
// without faults.  No write of an object in primary mode may start twice.
func (w *testbed) checkPlannedChanges(d dice) {
	if !slices.Contains(w.replicated, string(conductor.ModePrimary)) {
		return
	}
	changes := []fault{{"a node shuts down", false, shutDown}, {"a member stops gracefully", false, stopMember}}
	if len(w.machines) > 1 {
		changes = append(changes, fault{"leadership is transferred", false, transferLeadership})
	}
	for range 4 {
		time.Sleep(d.between(500*time.Millisecond, 3*time.Second))
		w.inject(pick(d, changes...), d)()
		w.awaitReady()
	}
	w.must("after planned changes", w.clients.AwaitProgress(recoveryTimeout))
	if id := w.repeated.Load(); id != nil {
		w.must("planned changes", fmt.Errorf("call %s has started twice", *id))
	}
}

// stopMember takes a member out of its object, lets it drain, restarts it and puts it back.
func stopMember(t target) func() {
	m := pick(t.dice, t.members...)
	if m.object == "" || t.redefining.Swap(true) {
		return nil
	}
	define := func(without *member) {
		ctx, cancel := context.WithTimeout(t.t.Context(), 10*time.Second)
		defer cancel()
		t.log.Info("members", "object", m.object, "err", t.replicate(ctx, t.m, m.object, t.definition(m.object, without)))
	}
	define(m)
	time.Sleep(drainTime)
	restart := m.kill()
	return func() {
		restart()
		define(nil) // if that fails, the object goes on with two members
		t.redefining.Store(false)
	}
}

// drainTime is enough for a slow call of each client.
const drainTime = 5 * time.Second
