package cluster

import (
	"testing"
)

// roundsOf returns how many rounds a leader makes while f runs.
func roundsOf(leading *term, f func()) uint64 {
	count := func() uint64 {
		leading.readIndexer.mu.Lock()
		defer leading.readIndexer.mu.Unlock()
		return leading.readIndexer.asked
	}
	before := count()
	f()
	return count() - before
}

// A voucher replaces a round only where it makes a quorum for the leader's term.
func TestVoucher(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for _, size := range []int{3, 5} {
			nodes := newQuietCluster(t, size)
			leader := leaderOf(t, nodes...)
			follower := others(nodes, leader)[0]
			leading, err := leader.leadership.term()
			if err != nil {
				t.Fatal(err)
			}
			readIndex := func(v voucher) func() error {
				return func() error { _, err := leading.readIndex(t.Context(), v, leading.reads); return err }
			}
			for _, tt := range []struct {
				name  string
				ask   func() error
				round bool
			}{
				{"none", readIndex(voucher{}), true},
				{"of a later term", readIndex(voucher{follower.ID(), leading.number + 1}), true},
				{"of a stranger", readIndex(voucher{"n-00000000", leading.number}), true},
				{"of the leader itself", readIndex(voucher{leader.ID(), leading.number}), true},
				{"a follower's read", func() error { _, err := follower.View(t.Context()); return err }, size > 3},
				{"a follower's renewal", func() error { _, err := follower.Renew(t.Context(), []string{"l"}); return err }, size > 3},
			} {
				const times = 20 // so that the rounds of others do not count
				rounds := roundsOf(leading, func() {
					for range times {
						if err := tt.ask(); err != nil {
							t.Fatalf("%d nodes, %s: %v", size, tt.name, err)
						}
					}
				})
				if (rounds >= times) != tt.round {
					t.Errorf("%d nodes, %s: got %d rounds for %d requests, want one for each: %v", size, tt.name, rounds, times, tt.round)
				}
			}
		}
	})
}
