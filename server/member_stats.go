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
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// A member reports to any node, which forwards the report to the others.  So each node can show all
// members, and a new leader has their history.
const (
	statsMessage = "member stats"
	statsPeriod  = time.Second
	statsBatch   = 100 // reports in a message
)

type memberStats struct {
	table memberstats.Table

	mu     sync.Mutex                 // guards unsent
	unsent map[[2]string]memberReport // keyed by group and URI
}

type memberReport struct {
	Group, URI string
	memberstats.Report
}

func (n *Node) statsMethods() []expose.Method {
	return []expose.Method{
		{Name: "report_stats", Params: []expose.Param{{Name: "group"}, {Name: "uri"}, {Name: "stats"}}, Contract: expose.Idempotent, Func: n.reportStats},
		{Name: "member_stats", Params: []expose.Param{{Name: "group"}}, Contract: expose.ReadOnly, Func: n.listStats},
		{Name: "go_objects", Params: []expose.Param{{Name: "object"}}, Contract: expose.ReadOnly, Func: n.listGoObjects},
	}
}

// reportStats records a server's report, and returns whether the server is a member of the group.
func (n *Node) reportStats(ctx context.Context, args []any) (any, error) {
	var r memberReport
	var message memberstats.Message
	if err := errors.Join(python.Convert(&r.Group, args[0]), python.Convert(&r.URI, args[1]), python.Convert(&message, args[2])); err != nil {
		return nil, python.TypeError.New("want a group, a URI and a dict of statistics: %v", err)
	}
	if err := n.guard.Check(ctx, acl.Register, r.Group); err != nil {
		return nil, err
	}
	g, _ := n.raft.Load().LocalView().Group(r.Group)
	if !hasMemberAt(g.Members, r.URI) {
		return false, nil
	}
	r.Report = message.Report
	update, err := message.Update()
	if err == nil {
		err = n.putReport(&r)
	}
	if err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	if len(update.Classes) > 0 && !n.isDriven(r.Group) {
		n.outcomes.Share(outcomes.Subject{Object: r.Group}, update)
	}
	s := &n.members
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsent == nil {
		s.unsent = map[[2]string]memberReport{}
	}
	s.unsent[[2]string{r.Group, r.URI}] = r
	return true, nil
}

// hasMemberAt reports whether one of a group's members has that URI.  They are sorted by their ids,
// and an id is usually the URI.
func hasMemberAt(members []fsm.Member, uri string) bool {
	i, isID := slices.BinarySearchFunc(members, uri, func(m fsm.Member, id string) int { return cmp.Compare(m.ID, id) })
	if isID && members[i].URI == uri {
		return true
	}
	return slices.ContainsFunc(members, func(m fsm.Member) bool { return m.URI == uri })
}

// putReport records a member's report, for the member and for its service.
func (n *Node) putReport(r *memberReport) error {
	growth, err := n.members.table.Put(r.Group, r.URI, &r.Report)
	if err != nil || n.isDriven(r.Group) {
		return err
	}
	if r.Replica.Build != "" && n.isWaiting(r.Group, r.URI) {
		n.members.table.Excuse(r.Group, r.URI)
	}
	if service := (outcomes.Subject{Object: r.Group}); growth.IsPast {
		n.outcomes.AddPast(service, growth.Counts)
	} else {
		n.outcomes.Add(service, growth.Update)
	}
	return nil
}

// isWaiting reports whether the replica at a URI is a standby of another build, or is blocked.
func (n *Node) isWaiting(group, uri string) bool {
	view := n.localView()
	if view == nil {
		return false
	}
	g, _ := view.Group(group)
	return slices.ContainsFunc(g.Members, func(m fsm.Member) bool {
		return m.URI == uri && builds.ParseStanding(m.Reason) != builds.Standing{}
	})
}

// isDriven reports whether a group is a replicated Python object.  The leader counts such an
// object's calls, so adding its members' reports would count them twice.
func (n *Node) isDriven(group string) bool {
	view := n.localView()
	if view == nil {
		return false
	}
	_, isReplicated := view.Topic(naming.ReplicatedPrefix + group)
	return isReplicated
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
			if hasStandbys && m.URI != active.URI { // a standby may refuse calls
				m.Problem, m.Evidence = "", ""
			}
			members = append(members, m)
		}
	}
	return members
}

// verdicts evaluates each group by the members that get its calls.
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

// shareStats forwards new reports, outcomes and client certificates to the other nodes until ctx
// ends.
func (n *Node) shareStats(ctx context.Context) {
	s := &n.members
	for deadline.WaitTick(ctx, statsPeriod) {
		s.table.Expire()
		n.outcomes.Expire(n.exists)
		s.mu.Lock()
		reports := slices.Collect(maps.Values(s.unsent))
		s.unsent = nil
		s.mu.Unlock()
		n.tellPeers(ctx, slices.Concat(
			batches(statsMessage, reports),
			batches(outcomesMessage, n.outcomes.TakeUnsent()),
			batches(certificatesMessage, n.metrics.served.TakeUnsent()),
		))
	}
}

// batches encodes items as JSON messages with the given prefix, statsBatch items at a time.
func batches[T any](prefix string, items []T) (messages [][]byte) {
	for batch := range slices.Chunk(items, statsBatch) {
		body, _ := json.Marshal(batch) // cannot fail, since the numbers were validated
		messages = append(messages, append([]byte(prefix), body...))
	}
	return messages
}

// tellPeers sends messages to all other nodes.  It ignores errors, because later messages make up for a loss.
func (n *Node) tellPeers(ctx context.Context, messages [][]byte) {
	if len(messages) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statsPeriod)
	defer cancel()
	raft := n.raft.Load()
	var peers sync.WaitGroup
	for _, peer := range raft.LocalView().Nodes() {
		if peer.ID == raft.ID() {
			continue
		}
		peers.Go(func() {
			for _, message := range messages {
				_, _ = raft.Send(ctx, peer.ID, message)
			}
		})
	}
	peers.Wait()
}

// receiveStats answers a statsMessage.
func (n *Node) receiveStats(_ context.Context, _ string, body []byte) ([]byte, error) {
	var reports []memberReport
	err := json.Unmarshal(body[len(statsMessage):], &reports)
	for _, r := range reports {
		err = cmp.Or(err, n.putReport(&r))
	}
	return nil, err
}
