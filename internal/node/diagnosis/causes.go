package diagnosis

import (
	"cmp"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// outages are the conditions under which calls or writes always fail.
var outages = []string{
	Forming, WritesStalled, CertificateExpired,
	GroupDown, GroupExpired, GroupMissing, ReplicasDown, ReplicatedDown, ReplicatedStalled, ServiceHung, ServiceOverloaded,
}

// IsOutage reports whether calls or writes fail under a condition.
func IsOutage(c naming.Condition) bool { return c.Outage || slices.Contains(outages, c.Kind) }

// explains lists conditions of a single object, in causal order: each entry explains the later
// entries.
var explains = []string{
	ReplicasDown, ReplicatedDown, GroupExpired, GroupMissing, ReplicatedStalled, ReplicatedError, ServiceHung, ServiceOverloaded,
}

// memberSymptoms are explained by any condition in explains.  They do not explain each other, since
// they may be about different members.
var memberSymptoms = []string{MemberFailing, MemberHung, MemberSlow}

// findCauses marks the problems that are symptoms of another problem.  A symptom gets the remedy of
// its cause, because its own would be wrong: a restart does not help a member that waits for a full
// disk.
func (s *Status) findCauses() {
	// The problems are in the order of Kinds, so a cause is settled before its symptoms.
	for i := range s.Problems {
		p := &s.Problems[i]
		cause := s.causeOf(p)
		if cause == nil {
			p.Cause = ""
			continue
		}
		p.Cause, p.Do = cause.Condition, cause.Do
		cause.Outage = cause.Outage || p.Outage
	}
}

// putOutagesFirst moves the outages to the front of the problems.  The sort is stable.
func (s *Status) putOutagesFirst() {
	slices.SortStableFunc(s.Problems, func(a, b Problem) int {
		switch {
		case a.Outage == b.Outage:
			return 0
		case a.Outage:
			return -1
		}
		return 1
	})
}

// causeOf returns the problem that explains p, or nil.
func (s *Status) causeOf(p *Problem) *Problem {
	if p.Cause != "" { // the node that found p has named the cause
		if cause := cmp.Or(s.find(p.Cause, p.Object), s.find(p.Cause, "")); cause != nil {
			return cause
		}
	}
	place := slices.Index(explains, p.Condition)
	if slices.Contains(memberSymptoms, p.Condition) {
		place = len(explains)
	}
	if p.Object == "" || place < 0 {
		return nil
	}
	for _, kind := range explains[:place] {
		if cause := s.find(kind, p.Object); cause != nil {
			return cause
		}
	}
	return nil
}

// find returns the problem with the given kind and object, or nil.  It skips symptoms.
func (s *Status) find(kind, object string) *Problem {
	i := slices.IndexFunc(s.Problems, func(p Problem) bool { return p.Condition == kind && p.Object == object && p.Cause == "" })
	if i < 0 {
		return nil
	}
	return &s.Problems[i]
}

// Causes returns the problems without those that are only symptoms.
func (s *Status) Causes() []Problem {
	return slices.DeleteFunc(slices.Clone(s.Problems), func(p Problem) bool { return p.Cause != "" })
}

// HasOutage reports whether any calls or writes fail.
func (s *Status) HasOutage() bool {
	return slices.ContainsFunc(s.Problems, func(p Problem) bool { return p.Outage })
}
