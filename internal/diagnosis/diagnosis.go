// Package diagnosis says how the nodes of a cluster are, from what each of them sees.
package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Node is a node as all nodes together see it.
type Node struct {
	naming.NodeHealth
	Lag uint64 `json:"lag"` // log entries behind the node that is furthest
	// UnreachedBy are the ids of the nodes that answered and did not reach this one.
	UnreachedBy []string `json:"unreached_by"`
	// Knows are the ids of the cluster's nodes according to this one; empty if it was not asked
	// itself.
	Knows []string `json:"knows"`
}

// Merge makes one row for each node of what all nodes say of it.  What a node says of itself counts
// most, then that of nodes which reach it.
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
			if v.ID == n.ID || n.Alive && !r.Alive {
				r.NodeHealth = n
			}
			if !n.Alive {
				r.UnreachedBy = append(r.UnreachedBy, v.ID)
			}
			furthest = max(furthest, n.Applied)
		}
	}
	for _, v := range views {
		for _, n := range v.Nodes {
			byID[v.ID].Knows = append(byID[v.ID].Knows, n.ID)
		}
		slices.Sort(byID[v.ID].Knows)
	}
	rows := make([]Node, 0, len(byID))
	for _, r := range byID {
		if r.Alive {
			r.Lag = furthest - r.Applied
		}
		// The node itself knows whether it leads; others may still believe in one that is gone.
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

// Troubles says which nodes are not well, and in what the nodes differ.
func Troubles(rows []Node) []string {
	var all []string
	leaders, members := map[string][]string{}, map[string][]string{}
	for _, r := range rows {
		switch {
		case !r.Alive:
			all = append(all, fmt.Sprintf("%s does not answer: %s", r.ID, r.Reason))
			continue
		case !r.Ready:
			all = append(all, fmt.Sprintf("%s is not ready: %s", r.ID, r.Reason))
		}
		if len(r.UnreachedBy) > 0 {
			all = append(all, fmt.Sprintf("%s is not reached by %s", r.ID, strings.Join(r.UnreachedBy, ", ")))
		}
		leaders[cmp.Or(r.Leader, "none")] = append(leaders[cmp.Or(r.Leader, "none")], r.ID)
		if known := strings.Join(r.Knows, ", "); known != "" {
			members[known] = append(members[known], r.ID)
		}
	}
	return slices.Concat(all, differing("the leader", leaders), differing("the nodes", members))
}

// differing lists what the nodes say, by answer, if they do not all say the same.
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

// lagTolerated is how many log entries a node may be behind before that is worth a word: followers
// are always a little late.
const lagTolerated = 1000

// Status is how the cluster is, for a person.
type Status struct {
	OK       bool      `json:"ok"`      // nothing needs a person
	Summary  string    `json:"summary"` // one sentence
	Leader   string    `json:"leader"`  // id; empty if there is none
	Voters   int       `json:"voters"`
	Alive    int       `json:"alive"`    // of the voters
	MayFail  int       `json:"may_fail"` // how many more voters may fail before writes stop; -1 without a majority
	Problems []Problem `json:"problems"` // the worst first
	Notes    []string  `json:"notes"`    // what is good to know, and needs nobody
}

// Problem is something that needs a person.
type Problem struct {
	What string `json:"what"`
	Do   string `json:"do"`
}

// Judge says how the cluster is, from what the nodes say.
func Judge(rows []Node) *Status {
	s := &Status{Problems: []Problem{}, Notes: []string{}}
	versions := map[string]bool{}
	for _, r := range rows {
		if r.Role == naming.RoleLeader {
			s.Leader = r.ID
		}
		if r.Role != "nonvoter" {
			s.Voters++
			if r.Alive {
				s.Alive++
			}
		}
		if r.Alive {
			versions[r.Version] = true
		}
		s.addNode(&r)
	}
	s.MayFail = max(s.Alive-s.Voters/2-1, -1)
	if s.Leader == "" {
		s.MayFail = -1
	}
	if s.MayFail < 0 {
		s.Problems = slices.Insert(s.Problems, 0, Problem{
			fmt.Sprintf("No majority: %d of %d nodes answer, and %d are needed", s.Alive, s.Voters, s.Voters/2+1),
			`Start the nodes that do not answer.  If their disks are lost for good, see "pyro-cluster recover --help"`,
		})
	} else if s.Voters%2 == 0 {
		s.note("A cluster of %d nodes survives no more losses than one of %d", s.Voters, s.Voters-1)
	}
	if len(versions) > 1 {
		s.note("The nodes run different versions: what only the new one knows waits until all run it")
	}
	return s
}

func (s *Status) note(format string, args ...any) {
	s.Notes = append(s.Notes, fmt.Sprintf(format, args...))
}

func (s *Status) add(what, do string) { s.Problems = append(s.Problems, Problem{what, do}) }

// Drained begins the reason of a node that is not ready because somebody has taken it out of the
// load.
const Drained = "drained by "

// addNode says what is wrong with a node.
func (s *Status) addNode(r *Node) {
	name := cmp.Or(r.Name, r.ID)
	switch {
	case r.Alive && !r.Ready && strings.HasPrefix(r.Reason, Drained):
		s.note("%s is out of the load: %s.  Its page puts it back", name, r.Reason)
	case !r.Alive:
		s.add(fmt.Sprintf("%s does not answer: %s", name, r.Reason),
			fmt.Sprintf(`Start it.  If it is gone for good and a majority runs, start a new node with --join, which takes its place, or "pyro-cluster cluster remove %s"`, r.ID))
	case !r.Ready:
		s.add(fmt.Sprintf("%s is not ready: %s", name, r.Reason), "Wait a little if it was just started, else read its log")
	case len(r.UnreachedBy) > 0:
		s.add(fmt.Sprintf("%s is not reached by %s", name, strings.Join(r.UnreachedBy, ", ")), fmt.Sprintf("Look at the network between them, port %s", r.RaftAddress))
	case r.Lag > lagTolerated:
		s.add(fmt.Sprintf("%s is %d log entries behind", name, r.Lag), "Wait if it was just started, else look at its disk and its processor")
	}
}

// AddGroups says which object groups nobody serves.
func (s *Status) AddGroups(groups map[string]naming.GroupHealth) {
	var dead []string
	for name, g := range groups {
		if g.Alive == 0 {
			dead = append(dead, name)
		}
	}
	if len(dead) == 0 {
		return
	}
	slices.Sort(dead)
	names := strings.Join(dead[:min(len(dead), 5)], ", ")
	if n := len(dead) - 5; n > 0 {
		names += fmt.Sprintf(" and %d more groups", n)
	}
	s.add("No server answers for "+names, `Start one of them; "pyro-cluster ns members NAME" says where they were`)
}

// Conclude says it all in a sentence.
func (s *Status) Conclude(rows []Node) {
	if s.OK = len(s.Problems) == 0; !s.OK {
		s.Summary = count(len(s.Problems), "thing") + " to do"
		return
	}
	leader := s.Leader
	for _, r := range rows {
		if r.ID == s.Leader {
			leader = cmp.Or(r.Name, r.ID)
		}
	}
	s.Summary = fmt.Sprintf("All is well: %s leads %s, of which %d may fail.", leader, count(s.Voters, "node"), s.MayFail)
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
