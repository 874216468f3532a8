package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// Phases follow each other, and each is named after the latest fault.  But faults overlap, so conditions
// are evaluated on spans:
//
//	phases   | before | during rollout | during pause          | after rollout |
//	spans    | before | during rollout                         | after rollout |
//	                                   | during pause |        | after pause   |

// The words with which the name of a phase refers to a fault.
const (
	during = "during "
	after  = "after "
)

// A span is a time that a condition can name, with its calls.
type span struct {
	Phase
	intervals  []Interval
	stragglers []Stragglers // nil unless the span is during a fault
}

// spanOf returns the phase with this index as a span without stragglers.
func (r *Report) spanOf(phase int) span {
	s := span{Phase: r.Phases[phase]}
	for _, v := range r.Intervals {
		if v.Phase == phase {
			s.intervals = append(s.intervals, v)
		}
	}
	return s
}

// end returns when the first generator stopped making load.
func (l Load) end() float64 { return cmp.Or(l.To, l.DurationS) }

// injected returns when the fault was in effect, or a rollout complete.
func (f Fault) injected() float64 { return f.At + f.TookMS/1e3 }

// over returns when the fault was healed, or injected if nothing heals it.
func (f Fault) over() float64 { return max(f.injected(), f.Healed) }

// phaseLabel returns the fault as the names of phases have it, such as "kill:bank #2".
func (f Fault) phaseLabel() string {
	label, _, _ := strings.CutLast(f.Spec, "@")
	if f.Round > 1 {
		label += fmt.Sprintf(" #%d", f.Round)
	}
	return label
}

// splitName splits "2: 50/s, during kill:bank" into "2: 50/s, " and "during kill:bank".  The first part has
// the step of the load and the mark of the control object.
func (p Phase) splitName() (step, fault string) {
	comma := strings.LastIndex(p.Name, ", ")
	if comma < 0 {
		return "", p.Name
	}
	return p.Name[:comma+len(", ")], p.Name[comma+len(", "):]
}

func (p Phase) is(relation string) bool {
	_, fault := p.splitName()
	return strings.HasPrefix(fault, relation)
}

// namedSpans returns all that a condition can name, which is also what a comparison matches.
func (r *Report) namedSpans() ([]span, error) {
	var ofFaults []span
	isInFault := make([]bool, len(r.Phases))
	for _, f := range r.Faults {
		first, end := r.phasesDuring(f)
		if first == end {
			continue
		}
		for i := first; i < end; i++ {
			isInFault[i] = true
		}
		own, err := r.spansDuring(f, first, end)
		if err != nil {
			return nil, err
		}
		ofFaults = append(ofFaults, own...)
		ofFaults = append(ofFaults, r.spansAfter(f, end)...)
	}

	var others []span
	for i, p := range r.Phases {
		isKnown := slices.ContainsFunc(ofFaults, func(s span) bool { return s.Name == p.Name && s.From == p.From })
		if isKnown || isInFault[i] || r.followsLoad(p) {
			continue
		}
		s := r.spanOf(i)
		if hasPartWithPrefix(p.Name, during) { // the user has named it through the control object
			s.stragglers = r.stragglersOf(i)
		}
		others = append(others, s)
	}
	return append(others, ofFaults...), nil
}

// phasesDuring returns the bounds of the phases that the span of a fault overlaps.
func (r *Report) phasesDuring(f Fault) (first, end int) {
	// Each fault begins a phase.  Their times differ a little after a merge.
	// Stored data: they also differ in reports of earlier releases.
	own := during + f.phaseLabel()
	nearest := math.Inf(1)
	for i, p := range r.Phases {
		_, name := p.splitName()
		if distance := math.Abs(p.From - f.At); name == own && distance < nearest {
			first, end, nearest = i, i+1, distance
		}
	}
	if end == 0 {
		return 0, 0
	}
	settled := cmp.Or(f.Settled, f.over()+r.Load.SettleS)
	for end < len(r.Phases) && r.Phases[end].is(during) && r.Phases[end].From < settled {
		end++
	}
	return first, end
}

// spansDuring joins the phases of a fault into one span for each step of the load.
func (r *Report) spansDuring(f Fault, first, end int) ([]span, error) {
	var spans []span
	for i := first; i < end; i++ {
		part, err := r.partDuring(f, i)
		if err != nil {
			return nil, err
		}
		last := len(spans) - 1
		if last < 0 || spans[last].Name != part.Name {
			spans = append(spans, part)
			continue
		}
		if spans[last], err = r.join(spans[last], part); err != nil {
			return nil, err
		}
	}
	return spans, nil
}

// partDuring returns the part of a phase that lies within the span of a fault.
func (r *Report) partDuring(f Fault, phase int) (span, error) {
	s := r.spanOf(phase)
	step, _ := s.splitName()
	s.Name = step + during + f.phaseLabel()
	// Without Settled, nobody has recorded the calls that were open then, so the whole phase must count.
	if f.Settled == 0 || f.Settled >= s.To {
		s.stragglers = r.stragglersOf(phase)
		return s, nil
	}
	s.To, s.stragglers = f.Settled, f.Stragglers
	s.intervals = r.intervalsEnding(s.From, s.To)
	var err error
	s.Phase, err = r.addUp(s.Phase, s.intervals)
	return s, err
}

// join extends a span by the one that follows it.  The stragglers of the first are among the calls or the
// stragglers of the second.
func (r *Report) join(a, b span) (span, error) {
	counts, err := sumCounts([]Counts{a.Counts, b.Counts})
	if err != nil {
		return span{}, fmt.Errorf("phase %q: %w", a.Name, err)
	}
	joined := span{Phase{Name: a.Name, From: a.From, To: b.To, Counts: counts}, slices.Concat(a.intervals, b.intervals), b.stragglers}
	lengthA, lengthB := r.loadedLength(a.Phase), r.loadedLength(b.Phase)
	if lengthA > 0 || lengthB > 0 {
		joined.Rate = (a.Rate*lengthA + b.Rate*lengthB) / (lengthA + lengthB)
	}
	return joined, nil
}

// spansAfter returns the first time without any fault, from the phase with this index on.
func (r *Report) spansAfter(f Fault, from int) []span {
	first := slices.IndexFunc(r.Phases[from:], func(p Phase) bool { return p.is(after) && !r.isSliver(p) })
	if first < 0 {
		return nil
	}
	var spans []span
	for i := from + first; i < len(r.Phases); i++ {
		s := r.spanOf(i)
		if !s.is(after) || r.followsLoad(s.Phase) {
			break
		}
		step, _ := s.splitName()
		s.Name = step + after + f.phaseLabel()
		spans = append(spans, s)
	}
	return spans
}

func (r *Report) loadedLength(p Phase) float64 { return max(0, min(p.To, r.Load.DurationS)-p.From) }

// followsLoad reports whether a phase after a fault exists only because slow calls have outlasted the load.
func (r *Report) followsLoad(p Phase) bool {
	return p.is(after) && r.Load.DurationS > 0 && p.From >= r.Load.DurationS
}

// isSliver reports whether a phase is too short for its lack of calls to mean anything.
func (r *Report) isSliver(p Phase) bool {
	length := p.To - p.From
	expected := length * perSecond(r.Total.ended(), r.Load.DurationS)
	return p.ended() == 0 && length < stableSeconds && expected < minExpected
}
