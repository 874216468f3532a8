package conductor

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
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
}

type counters struct{ changes, reads, different, repaired atomic.Uint64 }

// Stats returns the service's current statistics.
func (s *Service) Stats() Stats {
	stats := Stats{
		Changes: s.counted.changes.Load(), Reads: s.counted.reads.Load(),
		Different: s.counted.different.Load(), Repaired: s.counted.repaired.Load(),
	}
	for _, v := range s.allSupervisors() {
		stats.Objects = append(stats.Objects, *v.status())
	}
	slices.SortFunc(stats.Objects, func(a, b Status) int { return cmp.Compare(a.Object, b.Object) })
	stats.Waiting = s.relays.allWaiting()
	slices.SortFunc(stats.Waiting, func(a, b WaitingEvents) int { return cmp.Compare(a.Object, b.Object) })
	return stats
}

// TakeCallStats counts the calls of each object since the service began to drive it.  It returns the class
// of each error only once, so it can have only one caller: package server, for the status.
// The type of the counts is internal, and may change in any release.
func (s *Service) TakeCallStats() map[string]memberstats.Message {
	calls := map[string]memberstats.Message{}
	for _, v := range s.allSupervisors() {
		calls[v.object] = v.meter.TakeMessage()
	}
	return calls
}

func (s *Service) allSupervisors() []*supervisor {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.supervisors))
}
