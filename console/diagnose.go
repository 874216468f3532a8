package console

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Thresholds of warnings.  deploy/prometheus/alerts.yaml has the same.
const (
	diskLeft        = .1 // fraction of the disk that is free
	certificateLeft = 14 * 24 * time.Hour
	authorityLeft   = 30 * 24 * time.Hour
)

// diagnose returns the health of the cluster, as "pyro-cluster cluster status" does.  It also warns
// of disks that are nearly full and certificates that expire soon.
func (p *Page) diagnose(ctx context.Context, now *clusterState) *diagnosis.Status {
	rows := make([]diagnosis.Node, len(now.nodes))
	for i, n := range now.nodes {
		rows[i] = n.Node
		rows[i].Name = title(&n)
		if n.Facts != nil {
			rows[i].Conditions = p.visibleConditions(ctx, &n)
		}
	}
	s := diagnosis.Judge(rows)
	for i := range now.nodes {
		if n := &now.nodes[i]; n.Facts != nil {
			diagnoseFacts(s, n)
		}
	}
	groups := map[string]naming.GroupHealth{}
	for _, name := range now.names.dead {
		if p.allows(ctx, "lookup", name) {
			groups[name] = naming.GroupHealth{}
		}
	}
	s.AddGroups(groups)
	s.Conclude(rows)
	return s
}

// visibleConditions returns the conditions of a node that answers.  Those of objects and topics
// that the person may not know about are redacted.
func (p *Page) visibleConditions(ctx context.Context, n *member) []naming.Condition {
	if n.Facts.Conditions == nil {
		return n.vitals().Conditions(title(n))
	}
	all := slices.Clone(n.Facts.Conditions)
	for i, c := range all {
		if c.Object != "" && !p.allows(ctx, "lookup", c.Object) || c.Topic != "" && !p.allows(ctx, "subscribe", c.Topic) {
			all[i] = c.Redacted()
		}
	}
	return all
}

func (f *Facts) vitals() diagnosis.Vitals {
	v := diagnosis.Vitals{Started: f.Started, WritesWait: f.WritesWait, LacksEvents: f.LostEvents > 0}
	if f.Backup != nil {
		v.BackupEvery, v.BackupLatest = f.Backup.Every, f.Backup.Latest
	}
	for _, c := range f.Certificates {
		if !c.Authority && time.Now().After(c.Expires) {
			v.Expired = append(v.Expired, c.Flag)
		}
	}
	return v
}

// diagnoseFacts warns of what will go wrong with a node that answers.
func diagnoseFacts(s *diagnosis.Status, n *member) {
	add := func(do, format string, args ...any) {
		s.Problems = append(s.Problems, diagnosis.Problem{What: title(n) + " " + fmt.Sprintf(format, args...), Do: do})
	}
	if n.Disk > 0 && float64(n.Free) < diskLeft*float64(n.Disk) {
		add("Free disk space, or give it a larger volume: the node stops when it cannot write its log", "has %s of its disk left", size(n.Free))
	}
	for _, c := range n.Certificates {
		left := time.Until(c.Expires)
		switch {
		case c.Authority && left > 0 && left < authorityLeft:
			add("Add the new CA to that file on every node, then issue certificates with it",
				"trusts %s by --%s, which expires in %s", c.Subject, c.Flag, duration(left))
		case !c.Authority && left >= 0 && left < certificateLeft:
			add("Renew it; the node reloads the file without a restart", "has a certificate in --%s that expires in %s", c.Flag, duration(left))
		}
	}
}
