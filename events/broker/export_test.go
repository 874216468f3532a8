package broker

import (
	"bytes"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Tests that use the client are in package broker_test.  They see the following, and [FakeCluster].

const (
	ConsumerExpiry = consumerExpiry
	LossWindow     = lossWindow
	MaxNext        = maxNext
	MsgpackID      = 4 // on the wire
	ProblemDelay   = problemDelay
)

// Started returns a channel that is closed once the broker serves calls.
func (b *Broker) Started() <-chan struct{} { return b.started }

// StepDown drops the delivery state, as a loss of leadership does.
func (b *Broker) StepDown() { b.cursors.stepDown() }

// LowerFormat gives the state the log format of an earlier release.
func (s *Standalone) LowerFormat() error { return s.replaceState((*fsm.View).Portable) }

// RestoreAsNewCluster gives the state another cluster id, as a restore does.
func (s *Standalone) RestoreAsNewCluster() error {
	return s.replaceState(func(v *fsm.View) *fsm.View { return v.ForNewCluster("restored", 0) })
}

func (s *Standalone) replaceState(change func(*fsm.View) *fsm.View) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var snapshot bytes.Buffer
	if err := change(s.state.View()).Persist(&snapshot); err != nil {
		return err
	}
	return s.state.Restore(&snapshot)
}

// Subscriptions returns the number of durable subscriptions in the leader's memory.
func (b *Broker) Subscriptions() int {
	b.cursors.mu.Lock()
	defer b.cursors.mu.Unlock()
	return len(b.cursors.all)
}

// Subscribers returns the number of their subscribers.
func (b *Broker) Subscribers() int {
	b.cursors.mu.Lock()
	defer b.cursors.mu.Unlock()
	return len(b.cursors.members)
}

// HasReader reports whether a read waits for events of a topic.
func (b *Broker) HasReader(topic string) bool {
	a := &b.durable.arrivals
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.topics[topic] != nil
}

// Overload fills the window and the queue for large events, until relieve is called.
func (b *Broker) Overload() (relieve func()) {
	g := b.durable.bulk
	g.window.TryAcquire(bulkWindowBytes)
	g.enqueue(bulkQueueBytes, 0)
	return func() {
		g.dequeue(bulkQueueBytes)
		g.leave(bulkWindowBytes)
	}
}
