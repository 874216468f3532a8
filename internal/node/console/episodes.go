package console

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	// relapse is the time within which a problem that comes back continues its episode.  It covers the
	// time that a new leader needs to find the same problem again.
	relapse = time.Minute
	// electionTime is how long a cluster may lack a leader before that is an episode.  Every election would
	// be one otherwise, and so would the start of this node.
	electionTime  = 3 * time.Second
	maxEpisodes   = 200
	shownEpisodes = 20
)

// episode is the time for which the nodes reported one problem or note.
type episode struct {
	// Condition is the first report, since a later one may only describe how the problem fades.  Only
	// GroupDown gives way to a more precise one.
	naming.Condition
	Level       string // the worst level reported: bad, warn or note
	Began, Last time.Time
	Lasts       bool
	// Unconfirmed is true if the reports stopped because their node went down or lost leadership.
	// The problem may then still exist.
	Unconfirmed bool

	reporter string   // id of the node that reported it last
	kinds    []string // the kinds of all its reports
}

// Took returns the time between the first and the last report.
func (e *episode) Took() time.Duration { return e.Last.Sub(e.Began) }

// isAbout reports whether a condition is a report of the same problem.  The texts cannot tell, since they
// have counts and ages.
func (e *episode) isAbout(c naming.Condition) bool {
	if !slices.Contains(e.kinds, c.Kind) || e.Object != c.Object || e.Topic != c.Topic || e.Subscription != c.Subscription {
		return false
	}
	isAboutNode := c.Object == "" && c.Topic == ""
	return !isAboutNode || e.Node == c.Node || e.What == c.What
}

// isOutageOf reports whether the episode is an outage of the service that c finds to be out too.  The
// conditions of one outage follow each other, as when the leases of dead servers expire.
func (e *episode) isOutageOf(c naming.Condition) bool {
	lacksServers := func(c naming.Condition) bool { return diagnosis.IsDown(c) || c.Kind == diagnosis.GroupMissing }
	return e.Level == "bad" && lacksServers(e.Condition) && lacksServers(c) && c.Object != "" && e.Object == c.Object
}

// episodes is the history of the problems.  Each node keeps its own, so it outlasts the leader.
type episodes struct {
	mu   sync.Mutex // guards what follows
	list []*episode // ordered by start
	// leaderlessSince is zero while the cluster has a quorum and a leader.
	leaderlessSince time.Time
}

// follow records the conditions of a poll.
func (h *episodes) follow(before, now *clusterState) {
	status, found := now.findings()
	at := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	found = append(found, h.followLeaderLocked(status, now.self, at)...)
	for _, f := range found {
		h.recordLocked(f, at)
	}
	for _, e := range h.list {
		if e.Lasts && e.Last != at {
			e.Lasts = false
			e.Unconfirmed = !now.stillChecks(e.reporter, before)
		}
	}
	h.forgetLocked(at)
}

// followLeaderLocked returns a finding if the cluster has lacked a leader for longer than an election.  No
// node reports that as a condition.
func (h *episodes) followLeaderLocked(status *diagnosis.Status, self string, at time.Time) []finding {
	hasLeader := status.MayFail >= 0
	if hasLeader {
		h.leaderlessSince = time.Time{}
		return nil
	}
	h.leaderlessSince = cmp.Or(h.leaderlessSince, at)
	if at.Sub(h.leaderlessSince) < electionTime || len(status.Problems) == 0 {
		return nil
	}
	gravest := status.Problems[0]
	noLeader := naming.Condition{Kind: "no_leader", Node: self, What: gravest.What}
	return []finding{{Condition: noLeader, level: "bad", since: h.leaderlessSince}}
}

// recordLocked continues the episode of a finding, or begins one unless the finding is a symptom.
func (h *episodes) recordLocked(f finding, at time.Time) {
	i := slices.IndexFunc(h.list, func(e *episode) bool { return e.Lasts && (e.isAbout(f.Condition) || e.isOutageOf(f.Condition)) })
	if i < 0 && f.isSymptom {
		return
	}
	if i < 0 {
		i = slices.IndexFunc(h.list, func(e *episode) bool {
			return (e.isAbout(f.Condition) || e.isOutageOf(f.Condition)) && at.Sub(e.Last) < relapse
		})
	}
	if i < 0 {
		i = len(h.list)
		h.list = append(h.list, &episode{Condition: f.Condition, Level: f.level, Began: cmp.Or(f.since, at)})
	}
	e := h.list[i]
	if !slices.Contains(e.kinds, f.Kind) {
		e.kinds = append(e.kinds, f.Kind)
		if e.Kind == diagnosis.GroupDown && !f.isSymptom {
			e.Condition = f.Condition // it says more
		}
	}
	e.Last, e.reporter = at, f.Node
	e.Lasts, e.Unconfirmed = true, false
	if f.level == "bad" {
		e.Level = f.level
	}
}

// forgetLocked drops episodes that ended more than markAge ago, and further ended episodes while
// there are more than maxEpisodes.
func (h *episodes) forgetLocked(at time.Time) {
	excess := len(h.list) - maxEpisodes
	h.list = slices.DeleteFunc(h.list, func(e *episode) bool {
		isForgotten := !e.Lasts && (excess > 0 || at.Sub(e.Last) > markAge)
		if isForgotten {
			excess--
		}
		return isForgotten
	})
}

// all returns copies of the episodes, the latest change first.
func (h *episodes) all() (list []episode) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.list {
		list = append(list, *e)
	}
	changed := func(e *episode) time.Time {
		if e.Lasts {
			return e.Began
		}
		return e.Last
	}
	slices.SortStableFunc(list, func(a, b episode) int { return changed(&b).Compare(changed(&a)) })
	return list
}

// visibleEpisodes returns the episodes that the user may know of.
func (p *Page) visibleEpisodes(ctx context.Context) []episode {
	return slices.DeleteFunc(p.watch.episodes.all(), func(e episode) bool { return !p.maySee(ctx, e.Condition) })
}

// finding is a condition with the level that the status gives it.
type finding struct {
	naming.Condition
	level     string
	since     time.Time // zero unless it is known to have begun earlier
	isSymptom bool      // another finding explains it
}

// findings returns the status without any redaction, and the conditions of all nodes.
func (p *clusterState) findings() (status *diagnosis.Status, found []finding) {
	rows := make([]diagnosis.Node, len(p.nodes))
	for i, n := range p.nodes {
		rows[i] = n.Node
		if n.Facts != nil {
			rows[i].Conditions = n.conditions()
		}
	}
	dead := map[string]naming.GroupHealth{}
	for _, name := range p.names.dead {
		dead[name] = naming.GroupHealth{}
	}
	status = diagnosis.Judge(rows)
	status.AddGroups(dead)
	status.Conclude(rows)

	for _, row := range rows {
		for _, c := range row.Conditions {
			c.Node = cmp.Or(c.Node, row.ID)
			level, isCause := levelIn(status, c)
			found = append(found, finding{Condition: c, level: level, isSymptom: !isCause})
		}
	}
	return status, found
}

// levelIn returns the severity that s gives a condition.  isCause is false if the condition is only
// a symptom.
func levelIn(s *diagnosis.Status, c naming.Condition) (level string, isCause bool) {
	if c.Warning {
		return "note", c.Cause == ""
	}
	i := slices.IndexFunc(s.Problems, func(p diagnosis.Problem) bool {
		return p.Condition == c.Kind && p.Object == c.Object && p.Topic == c.Topic && p.Subscription == c.Subscription
	})
	switch {
	case c.Kind == diagnosis.Forming: // followLeaderLocked records it, if it lasts longer than a normal start
		return "bad", false
	case i < 0: // the status merges the groups that are down into one problem
		return "bad", c.Kind == diagnosis.GroupDown
	case s.Problems[i].Outage:
		return "bad", s.Problems[i].Cause == ""
	}
	return "warn", s.Problems[i].Cause == ""
}

// stillChecks reports whether a node still runs the checks that it ran at the previous poll.  It
// must be reachable, and must not have lost leadership, since the leader runs most checks.
func (p *clusterState) stillChecks(id string, before *clusterState) bool {
	n, was := p.nodeCalled(id), before.nodeCalled(id)
	if n == nil || n.Facts == nil || was == nil {
		return false
	}
	return was.Role != naming.RoleLeader || n.Role == naming.RoleLeader
}
