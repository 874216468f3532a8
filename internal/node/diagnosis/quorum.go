package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// noLeader is the condition of a cluster without a quorum or a leader.  No node reports it as a
// [naming.Condition], because it is derived from the views of all nodes.
const noLeader = "no_leader"

// quorum counts the voters of one cluster.
type quorum struct {
	leader        string // id; empty if there is none
	voters, alive int
}

func quorumOf(rows []Node) (q quorum) {
	for _, r := range rows {
		if r.Role == naming.RoleLeader {
			q.leader = r.ID
		}
		if r.votes() {
			q.voters++
			if r.Alive {
				q.alive++
			}
		}
	}
	return q
}

func (q quorum) needed() int { return q.voters/2 + 1 }

// mayFail is [Status].MayFail.
func (q quorum) mayFail() int {
	if q.leader == "" {
		return -1
	}
	return max(q.alive-q.needed(), -1)
}

// evaluateQuorum checks that the nodes form one cluster that can commit.  Only one of its hints
// suggests recover, which drops the changes that the surviving nodes lack.
func (s *Status) evaluateQuorum(rows []Node) {
	q := quorumOf(rows)
	s.Leader, s.Voters, s.Alive, s.MayFail = q.leader, q.voters, q.alive, q.mayFail()
	var incompatible []string
	protocol := ""
	for _, r := range rows {
		if p := r.otherProtocol(); p != "" {
			incompatible, protocol = append(incompatible, r.title()), p
		}
	}
	switch all := clusters(rows); {
	case len(all) > 1:
		s.addSplit(all)
	case protocol != "":
		s.addOutage("", fmt.Sprintf("%s: this peer runs %s protocol", strings.Join(incompatible, ", "), protocol),
			"Stop all nodes, then start the new version on each.  The data directories stay")
	case q.voters == 0:
		s.addForming(rows)
	case q.alive < q.needed():
		s.addOutage(noLeader, fmt.Sprintf("No quorum: %d of %d nodes are reachable, and %d are needed", q.alive, q.voters, q.needed()),
			`Start the unreachable nodes with their data directories, or repair the network to them: they may have changes that the others lack.  `+
				`Empty no data directory.  Only if theirs are permanently lost, see "pyro-cluster recover --help"`)
	case q.leader == "":
		s.addOutage(noLeader, fmt.Sprintf("No leader, although a quorum is reachable: %d of %d nodes", q.alive, q.voters),
			"Wait for the election.  If there is none, the logs of the nodes say why: usually they cannot reach each other, or a disk hangs")
	case q.voters%2 == 0:
		s.note("A cluster of %d nodes tolerates no more failures than one of %d", q.voters, q.voters-1)
	}
}

// otherProtocol returns "an older" or "a newer" if the other nodes cannot talk to this one.
func (r *Node) otherProtocol() string {
	for _, reason := range append([]string{r.Reason}, r.unreachedWhy...) {
		switch {
		case strings.Contains(reason, versions.OlderProtocol):
			return "an older"
		case strings.Contains(reason, versions.NewerProtocol):
			return "a newer"
		}
	}
	return ""
}

// WaitsForCluster is part of the condition [Forming] of a node whose cluster has vanished while it joined.
const WaitsForCluster = " waits for cluster "

// addForming reports that none of the nodes belongs to a cluster yet.  It prefers the report of a node
// that waits for a vanished cluster, since the others only wait for that node.
func (s *Status) addForming(rows []Node) {
	var reports []naming.Condition
	for _, r := range rows {
		for _, c := range r.Conditions {
			if c.Kind == Forming {
				reports = append(reports, c)
			}
		}
	}
	if len(reports) == 0 {
		s.addOutage("", "The cluster is still forming: no node belongs to one yet", "Start as many nodes as --expect says, and name them all in --join")
		return
	}
	waiting := slices.IndexFunc(reports, func(c naming.Condition) bool { return strings.Contains(c.What, WaitsForCluster) })
	s.Problems = append(s.Problems, problemOf(reports[max(waiting, 0)]))
}

// clusters groups the nodes by who knows whom, and returns the groups that have a voter.
func clusters(rows []Node) (all [][]Node) {
	var groups [][]string // ids
	for _, r := range rows {
		merged := slices.Clone(r.Knows)
		groups = slices.DeleteFunc(groups, func(ids []string) bool {
			overlaps := slices.ContainsFunc(ids, func(id string) bool { return slices.Contains(r.Knows, id) })
			if overlaps {
				merged = append(merged, ids...)
			}
			return overlaps
		})
		groups = append(groups, merged)
	}
	for _, ids := range groups {
		members := slices.DeleteFunc(slices.Clone(rows), func(r Node) bool { return !slices.Contains(ids, r.ID) })
		if quorumOf(members).voters > 0 {
			all = append(all, members)
		}
	}
	return all
}

// addSplit reports that the nodes form several clusters.  It sets MayFail to the lowest value among
// them.
func (s *Status) addSplit(all [][]Node) {
	var lists []string
	s.MayFail = s.Voters
	for _, members := range all {
		s.MayFail = min(s.MayFail, quorumOf(members).mayFail())
		var names []string
		for _, r := range members {
			names = append(names, strings.TrimSpace(cmp.Or(r.Name, r.ID)+" "+r.PyroAddress))
		}
		lists = append(lists, "("+strings.Join(names, ", ")+")")
	}
	s.Problems = append(s.Problems, Problem{
		What:      fmt.Sprintf("These nodes are %d separate clusters, each with names, locks and events of its own: %s", len(all), strings.Join(lists, ", ")),
		Do:        MergeClusters + ".  If the clusters are meant to be separate, name only one of them in --ns",
		Condition: ForeignCluster,
	})
}

// MergeClusters is the remedy for nodes that were meant to be one cluster.
const MergeClusters = "Save a backup of each, and choose the one to keep: clusters cannot be merged.  " +
	"Stop the nodes of the others, and start them with empty data directories and --join"
