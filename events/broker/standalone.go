package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Standalone is a [Cluster] of one node that keeps its state in memory, and the events of durable
// topics, too: for a program that has an event server of its own, and for tests. Give topics limits
// that the memory has room for.
type Standalone struct {
	state  *fsm.State
	events memory

	mu    sync.Mutex // guards applying
	index uint64
}

// NewStandalone returns an empty one. The broker that runs on it is told of changes,
// [Broker.Changes], by changes; it may be nil.
func NewStandalone(changes func([]fsm.Change)) *Standalone {
	s := &Standalone{state: fsm.New()}
	if changes != nil {
		s.state.Observe(changes)
	}
	s.state.Store(s.events.write)
	if _, err := s.Apply(context.Background(), fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format}); err != nil {
		panic(err) // the first command of an empty state
	}
	return s
}

// ID implements [Cluster].
func (s *Standalone) ID() string { return "standalone" }

// IsLeader implements [Cluster].
func (s *Standalone) IsLeader() bool { return true }

// LocalView implements [Cluster].
func (s *Standalone) LocalView() *fsm.View { return s.state.View() }

// View implements [Cluster].
func (s *Standalone) View(context.Context) (*fsm.View, error) { return s.state.View(), nil }

// LeaseView implements [Cluster].
func (s *Standalone) LeaseView(context.Context) (*fsm.View, error) { return s.state.View(), nil }

// ReadEvents implements [Cluster].
func (s *Standalone) ReadEvents(_ context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error) {
	return s.events.read(s.state.View(), topic, from, maxBytes)
}

// LeaderAddress implements [Cluster].
func (s *Standalone) LeaderAddress() string { return "" }

// Apply implements [Cluster].
func (s *Standalone) Apply(_ context.Context, c fsm.Command) (fsm.Result, error) {
	c.Time = time.Now().UnixNano()
	entry, err := fsm.EncodeEntry([]fsm.Command{c})
	if err != nil {
		return fsm.Result{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	results, err := s.state.Apply(s.index, entry)
	if err != nil {
		return fsm.Result{}, err
	}
	return results[0], nil
}

// Send implements [Cluster]; there is no other node.
func (s *Standalone) Send(context.Context, string, []byte) ([]byte, error) {
	return nil, errors.New("events: no other node")
}
