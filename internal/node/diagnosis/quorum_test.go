package diagnosis

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestQuorum(t *testing.T) {
	t.Parallel()
	up := func(id, leader string) naming.NodeHealth {
		return naming.NodeHealth{ID: id, Role: "voter", Alive: true, Ready: leader != "", Leader: leader}
	}
	down := func(id, why string) naming.NodeHealth {
		return naming.NodeHealth{ID: id, Role: "voter", Reason: why}
	}
	fresh := func(id string) naming.NodeHealth {
		return naming.NodeHealth{ID: id, Role: "nonvoter", Alive: true, Reason: "no leader"}
	}
	view := func(nodes ...naming.NodeHealth) naming.NodeView {
		return naming.NodeView{ID: nodes[0].ID, Nodes: nodes}
	}
	found := func(v naming.NodeView, c naming.Condition) naming.NodeView {
		v.Conditions, v.Checked = []naming.Condition{c}, []string{c.Node}
		return v
	}
	type views = []naming.NodeView
	for name, row := range map[string]struct {
		views    views
		mayFail  int
		first    string // the first problem begins so; empty if there is none
		problems int
		recover  bool
	}{
		"separate clusters":    {views{view(up("a", "a")), view(up("b", "b")), view(up("c", "c"))}, 0, "These nodes are 3 separate clusters", 1, false},
		"one has no quorum":    {views{view(up("a", "a")), view(up("b", ""), down("c", "refused"))}, -1, "These nodes are 2 separate clusters", 3, false},
		"views of themselves":  {views{view(up("b", "a")), view(up("c", "a")), view(up("a", "a"), up("b", "a"), up("c", "a"))}, 1, "", 0, false},
		"a node joins":         {views{view(up("a", "a")), view(fresh("b"))}, 0, "b is not ready", 1, false},
		"forming, old release": {views{view(fresh("a")), view(fresh("b"))}, -1, "The cluster is still forming", 1, false},
		"forming":              {views{found(view(fresh("a")), naming.Condition{Kind: Forming, Node: "a", What: "2 of 3"})}, -1, "2 of 3", 1, false},
		"just formed":          {views{found(view(up("a", "a")), naming.Condition{Kind: Forming, Node: "a", What: "2 of 3"})}, 0, "", 0, false},
		"an election":          {views{view(up("a", ""), up("b", ""), down("c", "refused"))}, -1, "No leader, although a quorum is reachable", 4, false},
		"older peers":          {views{view(up("a", ""), down("b", "dial: "+versions.OlderProtocol), down("c", versions.OlderProtocol))}, -1, "b, c: this peer runs an older protocol", 2, false},
		"the majority is gone": {views{view(up("a", ""), down("b", "refused"), down("c", "refused"))}, -1, "No quorum: 1 of 3", 4, true},
		"found by the leader":  {views{found(view(up("b", "a"), up("a", "a"), up("c", "a")), naming.Condition{Kind: "of a later version", Node: "a", What: "stuck"})}, 1, "stuck", 1, false},
		"a warning":            {views{found(view(up("a", "a")), naming.Condition{Kind: WrongClock, Node: "a", Warning: true})}, 0, "", 0, false},
		"a vanished cluster": {views{
			found(view(fresh("a")), naming.Condition{Kind: Forming, Node: "a", What: "2 of 3"}),
			found(view(fresh("b")), naming.Condition{Kind: Forming, Node: "b", What: "b waits for cluster c-1"}),
		}, -1, "b waits for cluster c-1", 1, false},
	} {
		s := Judge(Merge(row.views))
		if s.MayFail != row.mayFail || len(s.Problems) != row.problems || row.problems > 0 && !strings.HasPrefix(s.Problems[0].What, row.first) {
			t.Errorf("%s: got %+v, want that %d may fail, and %d problems from %q on", name, s, row.mayFail, row.problems, row.first)
		}
		recover := false
		for _, p := range s.Problems {
			recover = recover || strings.Contains(p.Do, "recover")
		}
		if recover != row.recover {
			t.Errorf("%s: points to recover: got %v in %+v", name, recover, s.Problems)
		}
	}
}
