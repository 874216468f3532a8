package console

import (
	"context"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// diskLeft is the free fraction of a disk below which the UI warns.  deploy/prometheus/alerts.yaml has the same.
const diskLeft = .1

// diagnose returns the health of the cluster, as "pyro-cluster cluster status" does.  It also warns
// of disks that are nearly full.
func (p *Page) diagnose(ctx context.Context, now *clusterState) *diagnosis.Status {
	rows := make([]diagnosis.Node, len(now.nodes))
	for i, n := range now.nodes {
		rows[i] = n.Node
		if n.Facts != nil {
			rows[i].Conditions = p.visibleConditions(ctx, &n)
		}
	}
	s := diagnosis.Judge(rows)
	view := p.current().LocalView()
	for i := range now.nodes {
		// Skip a node that the leader already reports as full, in more detail.
		if n := &now.nodes[i]; n.Facts != nil && !(view.IsFull(n.ID) && s.MayFail >= 0) {
			diagnoseDisk(s, n)
		}
	}
	groups := map[string]naming.GroupHealth{}
	for _, name := range now.names.dead {
		if p.allows(ctx, "lookup", name) {
			groups[name] = naming.GroupHealth{}
		}
	}
	s.AddGroups(groups)
	s.Notes = append(s.Notes, p.unenforcedNotes(ctx)...)
	s.Conclude(rows)
	return s
}

// visibleConditions returns the conditions of a reachable node.  Conditions on objects and topics
// that the user may not see are redacted.
func (p *Page) visibleConditions(ctx context.Context, n *member) []naming.Condition {
	all := slices.Clone(n.conditions())
	for i, c := range all {
		if !p.maySee(ctx, c) {
			all[i] = c.Redacted()
		}
	}
	return all
}

// maySee reports whether the user may know about the object and the topic of a condition.
func (p *Page) maySee(ctx context.Context, c naming.Condition) bool {
	if c.Object != "" && !p.allows(ctx, "lookup", c.Object) {
		return false
	}
	return c.Topic == "" || p.allows(ctx, "subscribe", c.Topic)
}

// conditions returns the conditions of a node that answers.
func (m *member) conditions() []naming.Condition {
	if m.Facts.Conditions == nil {
		return m.vitals().Conditions(title(m))
	}
	return m.Facts.Conditions
}

func (f *Facts) vitals() diagnosis.Vitals {
	v := diagnosis.Vitals{Started: f.Started, WritesWait: f.WritesWait, LacksEvents: f.LostEvents > 0}
	if f.Backup != nil {
		v.BackupEvery, v.BackupLatest = f.Backup.Every, f.Backup.Latest
	}
	for _, c := range f.Certificates {
		v.Certificates = append(v.Certificates, diagnosis.Certificate(c))
	}
	return v
}

// diagnoseDisk warns of a disk that is nearly full, at a node that answers.
func diagnoseDisk(s *diagnosis.Status, n *member) {
	if n.Disk > 0 && float64(n.Free) < diskLeft*float64(n.Disk) {
		s.Problems = append(s.Problems, diagnosis.Problem{
			What: fmt.Sprintf("%s has %s of its disk left", title(n), size(n.Free)),
			Do:   "Free disk space, or give it a larger volume: the node stops when it cannot write its log",
		})
	}
}
