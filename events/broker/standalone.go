package broker

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Standalone is a single-node [Cluster] that keeps everything in memory, the events of durable
// topics included. It is for tests, and for a program that embeds its own event server. Give its
// topics retention limits that fit in memory.
type Standalone struct {
	state  *fsm.State
	events memory

	mu    sync.Mutex // serializes Apply, and guards index
	index uint64
}

// NewStandalone returns an empty Standalone. Pass the [Broker.Changes] method of the broker that
// will run on it, or nil if none will.
func NewStandalone(changes func([]fsm.Change)) *Standalone {
	s := &Standalone{state: fsm.New()}
	if changes != nil {
		s.state.Observe(changes)
	}
	s.state.Store(s.events.write)
	// The id tells clients that the offsets of an earlier run of the program no longer apply.
	for _, c := range []fsm.Command{{Kind: fsm.KindInit, ClusterID: rand.Text()}, {Kind: fsm.KindSetFormat, Format: fsm.Format}} {
		if _, err := s.Apply(context.Background(), c); err != nil {
			panic(err) // the first commands of an empty state
		}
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
