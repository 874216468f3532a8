package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/memberstats"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// A member reports to any node, which passes that on to the others.  So each node can show all
// members, and a new leader has their history.
const (
	statsMessage = "member stats"
	statsPeriod  = time.Second
	statsBatch   = 100 // reports in a message
)

type memberStats struct {
	table memberstats.Table

	mu     sync.Mutex                 // guards unsent
	unsent map[[2]string]memberReport // by group and URI
}

type memberReport struct {
	Group, URI string
	memberstats.Report
}

func (n *Node) statsMethods() []expose.Method {
	return []expose.Method{
		{Name: "report_stats", Params: []expose.Param{{Name: "group"}, {Name: "uri"}, {Name: "stats"}}, Contract: expose.Idempotent, Func: n.reportStats},
		{Name: "member_stats", Params: []expose.Param{{Name: "group"}}, Contract: expose.ReadOnly, Func: n.listStats},
	}
}

// reportStats takes a member's report, and returns whether it is a member.
func (n *Node) reportStats(ctx context.Context, args []any) (any, error) {
	var r memberReport
	if err := errors.Join(python.Convert(&r.Group, args[0]), python.Convert(&r.URI, args[1]), python.Convert(&r.Report, args[2])); err != nil {
		return nil, python.TypeError.New("want a group, a URI and a dict of statistics: %v", err)
	}
	if err := n.guard.Check(ctx, acl.Register, r.Group); err != nil {
		return nil, err
	}
	g, _ := n.raft.Load().LocalView().Group(r.Group)
	if !slices.ContainsFunc(g.Members, func(m fsm.Member) bool { return m.URI == r.URI }) {
		return false, nil
	}
	s := &n.members
	if err := s.table.Put(r.Group, r.URI, &r.Report); err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsent == nil {
		s.unsent = map[[2]string]memberReport{}
	}
	s.unsent[[2]string{r.Group, r.URI}] = r
	return true, nil
}

// listStats answers naming.Operator.MemberStats.
func (n *Node) listStats(ctx context.Context, args []any) (any, error) {
	only, ok := args[0].(string)
	if !ok {
		return nil, python.TypeError.New("group must be str, not %s", python.ClassName(args[0]))
	}
	visible, err := n.guard.Allowed(ctx, acl.Lookup)
	if err != nil {
		return nil, err
	}
	operated, err := n.guard.Allowed(ctx, acl.Register)
	if err != nil {
		return nil, err
	}
	members := slices.DeleteFunc(n.statsOf(only), func(m naming.MemberStats) bool { return !visible(m.Group) })
	for i := range members {
		if !operated(members[i].Group) { // an error may quote another caller's data
			members[i].Total.Error = ""
		}
	}
	return members, nil
}

// statsOf returns the statistics of one group, or with an empty name of all.
func (n *Node) statsOf(only string) []naming.MemberStats {
	members := []naming.MemberStats{}
	for g := range n.raft.Load().LocalView().Groups(only) {
		if only != "" && g.Name != only {
			break
		}
		var uris []string
		for _, m := range g.Members {
			uris = append(uris, m.URI)
		}
		slices.Sort(uris)
		active, hasStandbys := g.Primary()
		for _, m := range n.members.table.Group(g.Name, slices.Compact(uris)) {
			if hasStandbys && m.URI != active.URI { // it may refuse calls
				m.Problem, m.Evidence = "", ""
			}
			members = append(members, m)
		}
	}
	return members
}

// verdicts judges each group by the members that get its calls.
func (n *Node) verdicts() (all []memberstats.Verdict) {
	for g := range n.raft.Load().LocalView().Groups("") {
		members := g.Members
		if active, hasStandbys := g.Primary(); hasStandbys {
			members = []fsm.Member{active}
		}
		var uris []string
		for _, m := range members {
			if m.Health == fsm.Alive {
				uris = append(uris, m.URI)
			}
		}
		slices.Sort(uris)
		all = append(all, n.members.table.Service(g.Name, slices.Compact(uris)))
	}
	return all
}

// statsAtLeader returns all statistics if this node leads, so that sums over the nodes are right.
func (n *Node) statsAtLeader() []naming.MemberStats {
	if raft := n.raft.Load(); raft == nil || !raft.IsLeader() {
		return nil
	}
	return n.statsOf("")
}

// shareStats passes new reports on until ctx ends.
func (n *Node) shareStats(ctx context.Context) {
	s, raft := &n.members, n.raft.Load()
	for deadline.WaitTick(ctx, statsPeriod) {
		s.table.Expire()
		s.mu.Lock()
		reports := slices.Collect(maps.Values(s.unsent))
		s.unsent = nil
		s.mu.Unlock()
		if len(reports) == 0 {
			continue
		}
		sending, cancel := context.WithTimeout(ctx, statsPeriod)
		var peers sync.WaitGroup
		for _, peer := range slices.DeleteFunc(raft.LocalView().Nodes(), func(x fsm.Node) bool { return x.ID == raft.ID() }) {
			peers.Go(func() {
				for batch := range slices.Chunk(reports, statsBatch) {
					body, _ := json.Marshal(batch)                                            // Put has checked the numbers
					_, _ = raft.Send(sending, peer.ID, append([]byte(statsMessage), body...)) // the next reports make up for a loss
				}
			})
		}
		peers.Wait()
		cancel()
	}
}

// receiveStats answers a statsMessage.
func (n *Node) receiveStats(_ context.Context, _ string, body []byte) ([]byte, error) {
	var reports []memberReport
	err := json.Unmarshal(body[len(statsMessage):], &reports)
	for _, r := range reports {
		err = cmp.Or(err, n.members.table.Put(r.Group, r.URI, &r.Report))
	}
	return nil, err
}
