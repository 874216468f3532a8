// Package diagnosis derives the health of a cluster, with hints for the operator, from each node's
// view of it.
package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Node is the merged view of one node.
type Node struct {
	naming.NodeHealth
	Lag uint64 `json:"lag"` // log entries behind the most advanced node
	// UnreachedBy are the ids of the nodes that answered and did not reach this one.
	UnreachedBy []string `json:"unreached_by"`
	// Knows are the ids of the cluster's nodes according to this one; empty if it was not queried.
	Knows []string `json:"knows"`
	// Conditions are the problems that the node has reported.  They are unknown unless Checked is
	// set.
	Conditions []naming.Condition `json:"-"`
	Checked    bool               `json:"-"`

	unreachedWhy []string // unreachedWhy[i] is the reason that UnreachedBy[i] gives
	called       string   // the node's [Title]; set by Judge
}

func (r *Node) title() string { return cmp.Or(r.called, r.Name, r.ID) }
func (r *Node) votes() bool   { return r.Role != "nonvoter" }

// Merge combines the views of all nodes into one row for each node.  A node's report about itself
// takes precedence, followed by those of nodes that reach it.
func Merge(views []naming.NodeView) []Node {
	byID := map[string]*Node{}
	furthest := uint64(0)
	for _, v := range views {
		for _, n := range v.Nodes {
			r := byID[n.ID]
			if r == nil {
				r = &Node{NodeHealth: n, UnreachedBy: []string{}, Knows: []string{}}
				byID[n.ID] = r
			}
			if v.ID == n.ID || (n.Alive && !r.Alive) {
				r.NodeHealth = n
			}
			if !n.Alive {
				r.UnreachedBy, r.unreachedWhy = append(r.UnreachedBy, v.ID), append(r.unreachedWhy, n.Reason)
			}
			furthest = max(furthest, n.Applied)
		}
	}
	for _, v := range views {
		for _, n := range v.Nodes {
			byID[v.ID].Knows = append(byID[v.ID].Knows, n.ID)
		}
		slices.Sort(byID[v.ID].Knows)
		for _, id := range v.Checked {
			if r := byID[id]; r != nil && (!r.Checked || id == v.ID) {
				r.Checked = true
				r.Conditions = slices.DeleteFunc(slices.Clone(v.Conditions), func(c naming.Condition) bool { return c.Node != id })
			}
		}
	}
	rows := make([]Node, 0, len(byID))
	for _, r := range byID {
		if r.Alive {
			r.Lag = furthest - r.Applied
		}
		// Trust only the node's own claim to lead.  Other nodes may still name a leader that is
		// gone.
		switch leads := r.Alive && r.Leader == r.ID; {
		case leads:
			r.Role = naming.RoleLeader
		case r.Role == naming.RoleLeader:
			r.Role = "voter"
		}
		rows = append(rows, *r)
	}
	slices.SortFunc(rows, func(a, b Node) int {
		return cmp.Or(cmp.Compare(a.PyroAddress, b.PyroAddress), cmp.Compare(a.ID, b.ID))
	})
	return rows
}

// Troubles lists the unhealthy nodes, and the points on which the nodes disagree.
func Troubles(rows []Node) []string {
	var all []string
	leaders, members := map[string][]string{}, map[string][]string{}
	for _, r := range rows {
		switch {
		case !r.Alive:
			all = append(all, fmt.Sprintf("%s is unreachable: %s", r.ID, display.ErrorText(r.Reason)))
			continue
		case !r.Ready:
			all = append(all, fmt.Sprintf("%s is not ready: %s", r.ID, display.ErrorText(r.Reason)))
		}
		if len(r.UnreachedBy) > 0 {
			all = append(all, fmt.Sprintf("%s is unreachable from %s", r.ID, strings.Join(r.UnreachedBy, ", ")))
		}
		leaders[cmp.Or(r.Leader, "none")] = append(leaders[cmp.Or(r.Leader, "none")], r.ID)
		if known := strings.Join(r.Knows, ", "); known != "" {
			members[known] = append(members[known], r.ID)
		}
	}
	return slices.Concat(all, differing("the leader", leaders), differing("the nodes", members))
}

// differing returns one line per answer if the nodes disagree.  said maps each answer to the nodes
// that gave it.
func differing(what string, said map[string][]string) []string {
	if len(said) < 2 {
		return nil
	}
	var lines []string
	for _, answer := range slices.Sorted(maps.Keys(said)) {
		lines = append(lines, fmt.Sprintf("views differ: %s according to %s: %s", what, strings.Join(said[answer], ", "), answer))
	}
	return lines
}

// lagTolerated is the lag, in log entries, above which a node is reported.  Followers always lag a
// little.
const lagTolerated = 1000

// Status is the health of a cluster, for an operator.
type Status struct {
	OK       bool      `json:"ok"`      // nothing needs an operator
	Summary  string    `json:"summary"` // one sentence
	Leader   string    `json:"leader"`  // id; empty if there is none
	Voters   int       `json:"voters"`
	Alive    int       `json:"alive"`    // number of live voters
	MayFail  int       `json:"may_fail"` // how many more voters may fail before writes stop; -1 without a quorum
	Problems []Problem `json:"problems"` // the worst first
	Notes    []string  `json:"notes"`    // findings that are not problems, or not yet

	reportedDown []string // the groups for which a node reports GroupDown
}

// Problem is something that needs an operator.
type Problem struct {
	What string `json:"what"`
	Do   string `json:"do"`
	// The rest is from the [naming.Condition] behind the problem, if there is one.
	Condition    string `json:"condition,omitempty"`
	Object       string `json:"object,omitempty"`
	Topic        string `json:"topic,omitempty"`
	Subscription string `json:"subscription,omitempty"`
	// Cause is set if this is only a symptom.  It is the condition of the problem that explains it.
	Cause string `json:"cause,omitempty"`
	// Outage says that calls or writes fail now.  Other problems are warnings.
	Outage bool `json:"outage,omitempty"`
}

// Judge derives the health of the cluster from the merged rows.
func Judge(rows []Node) *Status {
	s := &Status{Problems: []Problem{}, Notes: []string{}}
	rows = withTitles(rows)
	s.evaluateQuorum(rows)
	isReady := func(r Node) bool { return r.Ready }
	if slices.ContainsFunc(rows, Node.IsDrained) && !slices.ContainsFunc(rows, isReady) && s.MayFail >= 0 {
		s.addOutage("", "No node is ready, so load balancers and broadcast lookups find none", `Undrain one with "pyro-cluster cluster undrain NODE"`)
	}
	versions := map[string]bool{}
	for _, r := range rows {
		if r.Alive && r.Version != "" { // a node publishes its version when it joins
			versions[r.Version] = true
		}
		s.addNode(&r, rows)
	}
	s.addConditions(rows)
	if len(versions) > 1 {
		s.note("The nodes run different versions: new features are disabled until all are upgraded")
	}
	return s
}

// withTitles returns a copy of the rows with their titles set.
func withTitles(rows []Node) []Node {
	rows, infos := slices.Clone(rows), Infos(rows)
	for i := range rows {
		rows[i].called = Title(infos[i], infos)
	}
	return rows
}

// NoteUnchecked adds a note if the leader has not reported its conditions.  It is not a problem, or
// a script that waits for a healthy status would stall a rolling upgrade.
func (s *Status) NoteUnchecked(rows []Node) {
	for _, r := range withTitles(rows) {
		if r.ID == s.Leader && !r.Checked {
			s.note("Replicated objects and subscriptions were not checked: the leader %s has just started, or does not answer", r.title())
		}
	}
}

func (s *Status) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.Notes, text) {
		s.Notes = append(s.Notes, text)
	}
}

func (s *Status) add(what, do string) { s.Problems = append(s.Problems, Problem{What: what, Do: do}) }

func (s *Status) addOutage(condition, what, do string) {
	s.Problems = append(s.Problems, Problem{What: what, Do: do, Condition: condition, Outage: true})
}

// Drained begins the reason that a drained node gives for not being ready.
// Nodes signal a drain only by this text, so it must not change.
const Drained = "drained by "

// AwaitsQuorum is the reason of a node that delays its shutdown.  Other nodes recognize the text.
const AwaitsQuorum = Drained + "its shutdown, which waits until the other nodes have a quorum without it"

// IsDrained reports whether the node is not ready because it was drained.
func (r Node) IsDrained() bool { return r.Alive && !r.Ready && strings.HasPrefix(r.Reason, Drained) }

// addNode adds the problems of one node.
func (s *Status) addNode(r *Node, rows []Node) {
	name, reason := r.title(), display.ErrorText(r.Reason)
	unreachedBy := strings.Join(s.witnesses(r, rows), ", ")
	checkNetwork := "Check the network between them, port " + r.RaftAddress
	switch {
	case r.otherProtocol() != "", r.Alive && s.Voters == 0: // evaluateQuorum has reported these cases
	case r.Reason == AwaitsQuorum:
		s.add(name+" was told to stop, and waits until the other nodes have a quorum without it",
			"If a node is down, bring it back before --quorum-wait ends.  One that has just got a new IP address counts after 35 s")
	case r.IsDrained() && unreachedBy == "":
		s.note(`%s was %s.  Undo that with "pyro-cluster cluster undrain %s"`, name, r.Reason, display.ShellWord(name))
	case !r.Alive && s.MayFail < 0: // without a quorum it can be neither replaced nor removed
		s.add(fmt.Sprintf("%s is unreachable: %s", name, reason), "Start it with its data directory")
	case !r.Alive:
		s.add(fmt.Sprintf("%s is unreachable: %s", name, reason),
			fmt.Sprintf(`Start it.  If it is permanently lost, start a replacement with --join, or run "pyro-cluster cluster remove %s"`, display.ShellWord(r.ID)))
	case !r.Ready && unreachedBy != "":
		s.add(fmt.Sprintf("%s is not ready, and is unreachable from %s", name, unreachedBy), checkNetwork)
	case !r.Ready:
		s.Problems = append(s.Problems, Problem{
			What: fmt.Sprintf("%s is not ready: %s", name, reason), Do: "Wait a little if it was just started, else read its log",
			Cause: noLeader, // Conclude clears it if the cluster has a leader
		})
	case unreachedBy != "":
		s.add(fmt.Sprintf("%s is unreachable from %s", name, unreachedBy), checkNetwork)
	case r.Lag > lagTolerated:
		s.add(fmt.Sprintf("%s lags by %d log entries", name, r.Lag), "Wait if it was just started, else check its disk and CPU")
	}
}

// witnesses returns the titles of the nodes that do not reach r.  A node that is itself cut off from a
// working cluster reaches nobody, which says nothing about the others.
func (s *Status) witnesses(r *Node, rows []Node) (titles []string) {
	for _, other := range rows {
		isCutOff := s.MayFail >= 0 && !other.Ready && len(other.UnreachedBy) > 0
		if slices.Contains(r.UnreachedBy, other.ID) && !isCutOff {
			titles = append(titles, other.title())
		}
	}
	return titles
}

// AddGroups adds a problem for the object groups that have no live member.  A group that a node
// reports as down counts even if groups lacks it, since it ends with the lease of its last member.
func (s *Status) AddGroups(groups map[string]naming.GroupHealth) {
	all := slices.Concat(s.reportedDown, slices.Collect(maps.Keys(groups)))
	slices.Sort(all)
	var dead []string
	for _, name := range slices.Compact(all) {
		isExplained := slices.ContainsFunc(s.Problems, func(p Problem) bool { return p.Condition == ReplicasDown && p.Object == name })
		if groups[name].Alive > 0 || isExplained {
			continue
		}
		cause := cmp.Or(s.find(ServiceCrashing, name), s.find(MemberCertificateExpired, name))
		if cause == nil {
			dead = append(dead, name)
			continue
		}
		s.Problems = append(s.Problems, Problem{
			What: "No healthy member in " + name, Do: GroupDownAdvice(name),
			Condition: GroupDown, Object: name, Cause: cause.Condition, Outage: true,
		})
	}
	if len(dead) == 0 {
		return
	}
	names := strings.Join(dead[:min(len(dead), 5)], ", ")
	if n := len(dead) - 5; n > 0 {
		names += fmt.Sprintf(" and %d more groups", n)
	}
	s.addOutage(GroupDown, "No healthy member in "+names, GroupDownAdvice(dead[0]))
}

// AddUnchecked records that a check failed, so the status may be incomplete.
func (s *Status) AddUnchecked(what string, err error) {
	s.add(fmt.Sprintf("%s could not be checked: %v", what, err), "Try again.  If that fails too, read the log of the node")
}

// Conclude tells causes from symptoms, and writes the summary.
func (s *Status) Conclude(rows []Node) {
	s.findCauses()
	s.putOutagesFirst()
	s.OK = len(s.Problems) == 0
	if !s.OK {
		s.Summary = display.Count(len(s.Causes()), "problem")
		return
	}
	leader := s.Leader
	for _, r := range withTitles(rows) {
		if r.ID == s.Leader {
			leader = r.title()
		}
	}
	s.Summary = fmt.Sprintf("%s: %s is the leader of %s, of which %d may fail.", s.Headline(), leader, display.Count(s.Voters, "node"), s.MayFail)
}

// Headline returns how the summary begins.
func (s *Status) Headline() string {
	switch {
	case !s.OK:
		return s.Summary
	case len(s.Notes) > 0:
		return "Running, with " + display.Count(len(s.Notes), "note")
	}
	return "All is well"
}
