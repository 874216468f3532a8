package workload

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// replicated is the state of a node.
type replicated struct {
	index, revision uint64
	sum             [sha256.Size]byte // hash of the state machine's whole content
}

// stateOf reads the state of the one node that c knows, by way of a backup in the file path.  With
// events the node must also hand out those of durable topics, which are no part of the sum.
func stateOf(ctx context.Context, c *naming.Client, path string, events bool) (replicated, error) {
	f, err := os.Create(path)
	if err != nil {
		return replicated{}, err
	}
	if err := errors.Join(naming.Backup(ctx, c, f, events), f.Close()); err != nil {
		return replicated{}, err
	}
	b, err := backups.Read(path)
	if err != nil {
		return replicated{}, err
	}
	h := sha256.New()
	if err := b.View.Persist(io.Writer(h)); err != nil {
		return replicated{}, err
	}
	return replicated{b.View.Index(), b.View.Revision(), [sha256.Size]byte(h.Sum(nil))}, nil
}

// CheckStates compares the states of all nodes: after the same log they must be the same, byte by
// byte.  Nodes still change the registry when clients have ended, so it looks until it finds all of
// them at one entry of the log.
func CheckStates(t *testing.T, c Config) {
	t.Helper()
	var states []replicated
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		states = states[:0]
		for _, address := range c.Nodes {
			ns := c.at(address).Naming(t)
			s, err := stateOf(t.Context(), ns, filepath.Join(t.TempDir(), "backup"), true)
			ns.Close()
			if err != nil {
				t.Fatalf("state of %s: %v", address, err)
			}
			states = append(states, s)
		}
		if slices.ContainsFunc(states, func(s replicated) bool { return s.index != states[0].index }) {
			continue
		}
		if slices.ContainsFunc(states, func(s replicated) bool { return s != states[0] }) {
			t.Errorf("after the same log the nodes have different states: %s", fmt.Sprint(states))
		}
		return
	}
	t.Errorf("the nodes never stood at the same entry of the log: %v", states)
}

const (
	// sampleBeat is the time between two samples of a node's state.
	sampleBeat = 200 * time.Millisecond
	// sampleRest is how many times as long as a sample took the next one waits at least.  States
	// grow, and reading them must not take the processors from the nodes.
	sampleRest = 3
	// sampleTimeout bounds a sample of a node that hangs, is down or is cut off.
	sampleTimeout = 2 * time.Second
)

// Samples are states that nodes had while faults ran, and a checker of them.
type Samples struct {
	stop func() // returns when no more samples come

	mu       sync.Mutex        // guards what follows
	first    map[uint64]sample // keyed by log index
	taken    int
	compared int // samples that were compared with another node's
	errs     []error
}

// sample is a state that a node had.
type sample struct {
	node int
	replicated
}

// SampleStates reads the states of all nodes again and again, until Check or the end of the test.
func SampleStates(t *testing.T, c Config) *Samples {
	ctx, cancel := context.WithCancel(t.Context())
	var samplers sync.WaitGroup
	s := &Samples{first: map[uint64]sample{}, stop: func() { cancel(); samplers.Wait() }}
	for node, address := range c.Nodes {
		path := filepath.Join(t.TempDir(), "backup")
		samplers.Go(func() { s.run(ctx, t, node, c.at(address), path) })
	}
	t.Cleanup(s.stop)
	return s
}

// run takes samples of one node until ctx ends.  Clients write all the time, so nodes stand at the
// same entry of the log only if they are asked at the same moment: at a multiple of the beat.  A
// sampler that rests doubles its beat, and so still meets the others.
func (s *Samples) run(ctx context.Context, t *testing.T, node int, c Config, path string) {
	ns := c.Naming(t)
	defer ns.Close()
	for beat := sampleBeat; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(time.Now().Truncate(beat).Add(beat))):
		}
		start := time.Now()
		reading, cancel := context.WithTimeout(ctx, sampleTimeout)
		state, err := stateOf(reading, ns, path, false)
		cancel()
		if errors.Is(err, backups.ErrUnusable) { // it came whole, so no fault explains that
			t.Errorf("state of node%d: %v", node+1, err)
			return
		}
		if err != nil {
			continue // a fault; check fails if no samples are left to compare
		}
		s.add(sample{node, state})
		for beat = sampleBeat; beat < min(sampleRest*time.Since(start), 4*sampleBeat); {
			beat *= 2
		}
	}
}

// add compares a sample with the first one at the same entry of the log.
func (s *Samples) add(next sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken++
	first, ok := s.first[next.index]
	if !ok {
		s.first[next.index] = next
		return
	}
	if first.node != next.node {
		s.compared++
	}
	if first.replicated != next.replicated {
		s.errs = append(s.errs, fmt.Errorf("after entry %d of the log node%d has revision %d and sum %x, node%d revision %d and sum %x",
			next.index, first.node+1, first.revision, first.sum, next.node+1, next.revision, next.sum))
	}
}

// HasCompared reports whether two nodes were found at the same entry of the log.
func (s *Samples) HasCompared() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.compared > 0
}

// err tells of states that differ, or that no two nodes were compared.
func (s *Samples) err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.compared == 0 {
		return fmt.Errorf("no two nodes stood at the same entry of the log in %d samples: that checks nothing", s.taken)
	}
	return errors.Join(s.errs[:min(len(s.errs), 10)]...)
}

// Check ends the sampling, and checks.
func (s *Samples) Check(t *testing.T) {
	t.Helper()
	s.stop()
	t.Logf("states: %d samples while faults ran, %d compared with those of another node", s.taken, s.compared)
	if err := s.err(); err != nil {
		t.Errorf("states: %v", err)
	}
}
