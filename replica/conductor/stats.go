package conductor

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/internal/memberstats"
)

// Stats are the counters of a [Service] since it started, summed over all objects, and the status
// of the objects that it drives.
type Stats struct {
	Changes, Reads uint64   // calls from this node's clients; a batch counts as one
	Different      uint64   // replies of members that differed from the first reply
	Repaired       uint64   // diverged members that were resynced
	Objects        []Status // sorted by name; empty unless this node is the leader
	// Waiting is like [Status].Waiting for all objects, and includes those that have ended.
	Waiting []WaitingEvents
	// Calls counts the calls of each object since this node began to drive it.
	Calls map[string]memberstats.Report
}

type counters struct{ changes, reads, different, repaired atomic.Uint64 }

// Stats returns the service's current statistics.
func (s *Service) Stats() Stats {
	stats := Stats{
		Changes: s.counted.changes.Load(), Reads: s.counted.reads.Load(),
		Different: s.counted.different.Load(), Repaired: s.counted.repaired.Load(),
	}
	s.mu.Lock()
	supervisors := make([]*supervisor, 0, len(s.supervisors))
	for _, c := range s.supervisors {
		supervisors = append(supervisors, c)
	}
	s.mu.Unlock()
	stats.Calls = make(map[string]memberstats.Report, len(supervisors))
	for _, c := range supervisors {
		stats.Objects = append(stats.Objects, *c.status())
		stats.Calls[c.object] = c.meter.Report()
	}
	slices.SortFunc(stats.Objects, func(a, b Status) int { return cmp.Compare(a.Object, b.Object) })
	stats.Waiting = s.relays.allWaiting()
	slices.SortFunc(stats.Waiting, func(a, b WaitingEvents) int { return cmp.Compare(a.Object, b.Object) })
	return stats
}
