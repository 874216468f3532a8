package monitor

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	endedMemory = 24 * time.Hour // how long an ended group is remembered
	maxEnded    = 10_000         // limit on remembered groups

	// A group is still in demand if clients have looked it up minAsks times over at least askingFor,
	// with no gap longer than askMemory.  So neither a quick restart nor one lookup by an operator
	// is a problem.
	minAsks   = 3
	askingFor = 10 * time.Second
	askMemory = time.Minute
	// A group is also in demand if clients report minFailedCalls failed calls, at least one of them
	// after the group has been gone for askingFor.
	minFailedCalls = 2

	// idlePolling is how long member polls are ignored after a group has ended.  The Python client
	// keeps polling for 30 s after its last call.
	idlePolling = 35 * time.Second
)

// endedGroups tracks the groups whose last member has left, and counts the lookups for them that
// this node has refused.  The groups come from the registry's history, so lookups cannot grow the
// table.
type endedGroups struct {
	mu       sync.Mutex // guards what follows
	revision uint64     // the registry's history has been read up to this revision
	groups   map[string]*endedGroup
}

type endedGroup struct {
	ended             time.Time
	firstAsk, lastAsk time.Time
	asks              int
}

// Missed records that a client has asked this node for a name that does not exist.  isPoll says that
// the client was following the members of a group, which it may do without making calls.
func (m *Monitor) Missed(name string, isPoll bool) {
	m.ended.mu.Lock()
	defer m.ended.mu.Unlock()
	g, now := m.ended.groups[name], time.Now()
	if g == nil || (isPoll && now.Sub(g.ended) < idlePolling) {
		return
	}
	if now.Sub(g.lastAsk) > askMemory {
		g.firstAsk, g.asks = now, 0
	}
	g.lastAsk = now
	g.asks++
}

// update follows the registry, and returns the groups that are gone although clients ask for them.
func (e *endedGroups) update(v *fsm.View, records *outcomes.Table) (missing []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.follow(v)
	for g := range v.ExpiredGroups(time.Now().UnixNano()) { // checkExpired reports these until they are removed
		delete(e.groups, g.Name)
	}
	maps.DeleteFunc(e.groups, func(_ string, g *endedGroup) bool { return time.Since(g.ended) > endedMemory })

	for name, g := range e.groups {
		isAskedFor := g.asks >= minAsks && g.lastAsk.Sub(g.firstAsk) >= askingFor && time.Since(g.lastAsk) < askMemory
		if isAskedFor || g.isCalled(name, records) {
			missing = append(missing, name)
		}
	}
	slices.Sort(missing)
	return missing
}

// isCalled reports whether clients that were connected before the group ended go on calling it.
func (g *endedGroup) isCalled(name string, records *outcomes.Table) bool {
	gone := time.Since(g.ended)
	recent := records.Since(outcomes.Subject{Object: name}, time.Now().Add(-min(gone, askMemory)))
	late := records.Since(outcomes.Subject{Object: name}, g.ended.Add(askingFor))
	return recent.Reported >= minFailedCalls && late.Reported > 0
}

func (e *endedGroups) follow(v *fsm.View) {
	if e.groups == nil {
		e.groups = map[string]*endedGroup{}
	}
	changes, _ := v.Since(max(e.revision, v.Oldest())) // it fails only if there is no history yet
	for _, change := range changes {
		switch change.Kind {
		case fsm.ChangeMemberLeft:
			if !exists(v, change.Name) {
				e.add(change.Name, time.Unix(0, change.Time))
			}
		case fsm.ChangeNameRemoved: // an operator has retired the service
			delete(e.groups, change.Name)
		}
	}
	e.revision = v.Revision()
	maps.DeleteFunc(e.groups, func(name string, _ *endedGroup) bool { return exists(v, name) })
}

func (e *endedGroups) add(name string, ended time.Time) {
	if len(e.groups) >= maxEnded {
		// Programs that generate names can fill the table.  Drop the groups that nobody asks for.
		maps.DeleteFunc(e.groups, func(_ string, g *endedGroup) bool { return time.Since(g.lastAsk) > askMemory })
	}
	if len(e.groups) < maxEnded {
		e.groups[name] = &endedGroup{ended: ended}
	}
}

// exists reports whether a lookup finds the name.
func exists(v *fsm.View, name string) bool {
	_, isEntry := v.Entry(name)
	_, isGroup := v.Group(name)
	_, isReplicated := v.Topic(naming.ReplicatedPrefix + name)
	return isEntry || isGroup || isReplicated
}

// checkMissing finds the groups that have shut down while their clients go on, as after a failed
// deployment.  Each node checks that, because only it knows which lookups it has refused.
func (c *checker) checkMissing(v *fsm.View) {
	for _, name := range c.ended.update(v, c.Outcomes) {
		c.report(naming.Condition{
			Kind: diagnosis.GroupMissing, Object: name,
			What: "All servers of " + name + " have shut down, but clients still ask for it",
			Do:   "Start a server.  After a deployment, read the log of the new version, or roll it back.  If the service is retired, stop its clients",
		})
	}
}
