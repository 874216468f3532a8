package conductor

import (
	"cmp"
	"slices"
	"sync/atomic"
)

// Stats is what a [Service] counted since it began, of all objects together, and how those are that
// it conducts.
type Stats struct {
	Changes, Reads uint64   // calls of this node's clients; those of one batch are one
	Different      uint64   // answers of members that differed from the first one
	Repaired       uint64   // times that a member had another state than the others, and got theirs
	Objects        []Status // in the order of their names; none unless this node leads
}

type counters struct{ changes, reads, different, repaired atomic.Uint64 }

// Stats returns what the service counted, and has.
func (s *Service) Stats() Stats {
	stats := Stats{
		Changes: s.counted.changes.Load(), Reads: s.counted.reads.Load(),
		Different: s.counted.different.Load(), Repaired: s.counted.repaired.Load(),
	}
	s.mu.Lock()
	conductors := make([]*supervisor, 0, len(s.conductors))
	for _, c := range s.conductors {
		conductors = append(conductors, c)
	}
	s.mu.Unlock()
	for _, c := range conductors {
		stats.Objects = append(stats.Objects, *c.status())
	}
	slices.SortFunc(stats.Objects, func(a, b Status) int { return cmp.Compare(a.Object, b.Object) })
	return stats
}
