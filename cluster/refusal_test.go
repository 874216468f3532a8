package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

func callOf(t *testing.T, caller servedcall.Caller) context.Context {
	return context.WithValue(t.Context(), servedcall.CallerKey{}, caller)
}

func TestReplacedLeaderEndsItsTermWhileItsDiskHangs(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes, hang := newStuckCluster(t, 3)
		old := leaderOf(t, nodes...)
		term, _, err := old.Lead(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		free := hang(old)
		register(t, others(nodes, old)[0], "meanwhile")
		select {
		case <-term.Done():
		case <-time.After(limit):
			t.Fatal("the term goes on")
		}
		// If a heartbeat has made the node a follower already, it refuses only the calls that need its log.
		if err := old.Refusal(callOf(t, servedcall.Caller{NeedsLog: true})); !errors.Is(err, ErrNoLeader) {
			t.Errorf("while the disk hangs: got %v, want %v", err, ErrNoLeader)
		}
		call := callOf(t, servedcall.Caller{})
		if _, err := old.View(call); !errors.Is(err, ErrNoLeader) {
			t.Errorf("a read while the disk hangs: got %v, want %v", err, ErrNoLeader)
		}

		free()
		waitServing(t, nodes...)
		if _, err := old.View(call); err != nil {
			t.Errorf("after the disk has returned: %v", err)
		}
	})
}

func TestOutageCostsNoClientItsConnection(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newQuietCluster(t, 3)
		last := nodes[0]
		nodes[1].Close()
		nodes[2].Close()
		multiplexed := callOf(t, servedcall.Caller{KeepsConnection: true, FailsOver: true})

		time.Sleep(2 * last.opts.timing.election)
		if err := last.Refusal(multiplexed); err != nil {
			t.Errorf("in the time of an election: got %v, want no refusal", err)
		}
		time.Sleep(2 * cutOffAfter * last.opts.timing.election)
		if err := last.Refusal(multiplexed); !errors.Is(err, ErrNoLeader) {
			t.Errorf("later: got %v, want %v", err, ErrNoLeader)
		}
		for name, call := range map[string]context.Context{
			"the node itself":             t.Context(),
			"a plain connection":          callOf(t, servedcall.Caller{FailsOver: true}),
			"a client that never retries": callOf(t, servedcall.Caller{KeepsConnection: true}),
		} {
			if err := last.Refusal(call); err != nil {
				t.Errorf("%s: got %v, want no refusal", name, err)
			}
		}
	})
}
