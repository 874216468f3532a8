package fsm

import "slices"

const readinessFormat = 10

// KeepsReadiness reports whether the state takes [KindReport], and so has [Member].Problem.
func (v *View) KeepsReadiness() bool { return v.format >= readinessFormat }

// report runs a KindReport.
func (t *txn) report(group string, reported *Member) Result {
	if !t.KeepsReadiness() { // the steps of a transaction have not been checked
		return Result{Code: FormatNeeded}
	}
	g, _ := t.Group(group)
	i, found := g.find(reported.ID)
	if !found || (reported.Joined != 0 && reported.Joined != g.Members[i].Joined) {
		return Result{}
	}
	g.Members = slices.Clone(g.Members)
	m := &g.Members[i]
	m.Problem = reported.Problem
	t.groups = t.groups.put(group, &g)
	if !m.IsDead() && !m.IsDrained() {
		t.applyVerdict(&Verdict{Group: group, Member: m.ID, Joined: m.Joined, Health: Alive})
	}
	return Result{Count: 1}
}
