package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
)

func TestQuorumNeeds(t *testing.T) {
	states := map[rune]cluster.Health{
		'r': {Alive: true, Ready: true},
		'n': {Alive: true, Ready: true}, // a nonvoter
		'u': {Alive: true, Reason: "starting"},
		'd': {Alive: true, Follows: "x", Reason: diagnosis.Drained + "joe"},
		'w': {Alive: true, Follows: "x", Reason: diagnosis.AwaitsQuorum},
		's': {Alive: true, Follows: "x", Reason: stageStopping},
		'm': {Alive: true, Ready: true, MovedAt: time.Now()},
		'o': {Alive: true, Ready: true, MovedAt: time.Now().Add(-dnsCacheTime)},
		'-': {},
	}
	for others, want := range map[string]bool{
		"": false, "r": false, "rr": false, "rd": false, "rw": false, "rrr-": false, "ss": false, "w-": false,
		"r-": true, "ru": true, "rs": true, "rn-": true, "rr-": true, "rrs-": true, "--": true,
		"rm": true, "ro": false, "rrrm": false, "rrmm": true,
		"rn": true, "wn": true, "n": false, "rrn": false, "rrrn": false,
	} {
		nodes := make([]cluster.Health, 1)
		nodes[0].ID, nodes[0].Voter = "self", true
		for _, state := range others {
			h := states[state]
			h.Voter = state != 'n'
			nodes = append(nodes, h)
		}
		if got := quorumNeeds("self", nodes); got != want {
			t.Errorf("others %q: got %t, want %t", others, got, want)
		}
	}
}

// The leader removes the node of an old disk before it adds that of the new one.
func TestHealthSettlesDuringReplacement(t *testing.T) {
	for addedAfter, want := range map[time.Duration]int{0: 3, time.Second: 3, time.Hour: 2} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			nodes := settledHealth(t.Context(), func(context.Context) []cluster.Health {
				if time.Since(began) < addedAfter {
					return make([]cluster.Health, 2)
				}
				return make([]cluster.Health, 3)
			})
			if took := time.Since(began); len(nodes) != want || took > min(addedAfter, replacementGap) {
				t.Errorf("a third node after %v: got %d nodes after %v, want %d", addedAfter, len(nodes), took, want)
			}
		})
	}
}
